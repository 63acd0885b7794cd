package kafka

import (
	"fmt"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/polylog-broker/polylog/viewlayer/access"
	"github.com/polylog-broker/polylog/viewlayer/quota"
)

// DescribeClientQuotas (48): v0 to v1 (KIP-546). v1 is flexible.

// These are the types of entity that Kafka defines.
const (
	entityUser   = "user"
	entityClient = "client-id"
	entityIP     = "ip"
)

// namesOf returns the parts of an entity by their types.
func namesOf(e *quota.Entity) map[string]*quota.Name {
	return map[string]*quota.Name{entityUser: &e.User, entityClient: &e.Client}
}

// describeClientQuotas lists the quotas that match a filter. Users are not confined to a vhost, so
// only a client that may monitor the broker sees those of other users.
func (c *call) describeClientQuotas() {
	req := c.req.(*kmsg.DescribeClientQuotasRequest)
	resp := req.ResponseKind().(*kmsg.DescribeClientQuotasResponse)
	seesAll := c.conn.isOpenBroker() || c.conn.principal().HasTag(access.TagMonitoring)
	c.whenCaughtUp(func(err error) {
		var all []quota.Quota
		if err == nil {
			err = checkQuotaFilter(req.Components)
		}
		if table := c.server.opts.Quotas; err == nil && table != nil {
			all, err = table.List()
		}
		resp.ErrorCode, resp.ErrorMessage = c.code(err), errorMessage(err)
		if err == nil {
			resp.Entries = []kmsg.DescribeClientQuotasResponseEntry{}
			for _, q := range all {
				if matchesQuota(req, q.Entity) && (seesAll || q.User.Match != quota.Exact || q.User.Text == c.conn.account.user) {
					resp.Entries = append(resp.Entries, describeQuota(q))
				}
			}
		}
		c.respond(resp)
	})
}

func checkQuotaFilter(components []kmsg.DescribeClientQuotasRequestComponent) error {
	seen := map[string]bool{}
	for _, f := range components {
		switch kind := f.EntityType; {
		case kind != entityUser && kind != entityClient && kind != entityIP:
			return &unfulfilledError{codeUnsupportedVersion, fmt.Sprintf("there is no entity type %.100q", kind)}
		case seen[kind]:
			return &unfulfilledError{codeInvalidRequest, "the filter has the entity type " + kind + " more than once"}
		case f.MatchType < kmsg.QuotasMatchTypeExact || f.MatchType > kmsg.QuotasMatchTypeAny:
			return &unfulfilledError{codeInvalidRequest, fmt.Sprintf("there is no match type %d", f.MatchType)}
		case (f.MatchType == kmsg.QuotasMatchTypeExact) != (f.Match != nil):
			return &unfulfilledError{codeInvalidRequest, "an exact match needs a name, and the other match types take none"}
		}
		seen[f.EntityType] = true
	}
	return nil
}

func matchesQuota(req *kmsg.DescribeClientQuotasRequest, e quota.Entity) bool {
	names := namesOf(&e)
	for _, f := range req.Components {
		n := names[f.EntityType]
		if n == nil || n.Match == quota.Absent || f.MatchType != kmsg.QuotasMatchTypeAny && *n != quotaName(f.Match) {
			return false
		}
		*n = quota.Name{}
	}
	return !req.Strict || e == quota.Entity{}
}

// quotaName parses an entity name, where null means the default.
func quotaName(name *string) quota.Name {
	if name == nil {
		return quota.Name{Match: quota.Default}
	}
	return quota.Name{Match: quota.Exact, Text: *name}
}

func describeQuota(q quota.Quota) (out kmsg.DescribeClientQuotasResponseEntry) {
	names := namesOf(&q.Entity)
	for _, kind := range [...]string{entityUser, entityClient} {
		switch n := names[kind]; n.Match {
		case quota.Exact:
			out.Entity = append(out.Entity, kmsg.DescribeClientQuotasResponseEntryEntity{Type: kind, Name: &n.Text})
		case quota.Default:
			out.Entity = append(out.Entity, kmsg.DescribeClientQuotasResponseEntryEntity{Type: kind})
		}
	}
	for kind, rate := range q.Rates {
		if rate > 0 {
			out.Values = append(out.Values, kmsg.DescribeClientQuotasResponseEntryValue{Key: quota.Names[kind], Value: rate})
		}
	}
	return out
}
