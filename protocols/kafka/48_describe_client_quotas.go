package kafka

import "github.com/twmb/franz-go/pkg/kmsg"

// DescribeClientQuotas (48): v0 to v1. v1 is flexible.

// describeClientQuotas answers that no client has a quota, since none can be set. kafka-configs asks
// for a user's quotas before it shows the user's SCRAM credentials.
func (c *call) describeClientQuotas() {
	c.respond(&kmsg.DescribeClientQuotasResponse{Entries: []kmsg.DescribeClientQuotasResponseEntry{}})
}
