package kafka

import (
	"regexp"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"
)

func TestEveryRequestIsAuditedOrExempt(t *testing.T) {
	t.Parallel()
	const (
		reads   = `Describe|^List|Fetch$|^(Metadata|ApiVersions|FindCoordinator|OffsetForLeaderEpoch)$`
		traffic = `^SASL|Heartbeat$|Txn$|^(Produce|InitProducerID|TxnOffsetCommit|ShareAcknowledge|(Join|Sync|Leave)Group)$`
	)
	exempt := regexp.MustCompile(reads + "|" + traffic)
	for _, a := range apis() {
		if name := kmsg.NameForKey(a.key); isAudited(kmsg.RequestForKey(a.key)) == exempt.MatchString(name) {
			t.Errorf("%s must be either listed in isAudited, or exempt", name)
		}
	}
}
