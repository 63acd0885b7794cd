package kafka

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/polylog-broker/polylog/viewlayer/access"
	"github.com/polylog-broker/polylog/viewlayer/quota"
)

// AlterClientQuotas (49): v0 to v1 (KIP-546). v1 is flexible.

// isOpenBroker reports whether the client is anonymous on a broker without logins.
func (c *connection) isOpenBroker() bool {
	logins := c.server.opts.Logins
	return logins == nil || c.isAnonymous() && !logins.Table().HasLogins()
}

// operator requires the administrator tag, unless the broker is open to everyone. It guards
// requests that concern all vhosts.
func operator(c *call) error {
	if c.conn.isOpenBroker() {
		return nil
	}
	return c.conn.principal().AllowTag(access.TagAdministrator)
}

// alterClientQuotas sets and removes quotas, and answers once they are durable. It checks the
// permission itself, because clients look up their results by entity.
func (c *call) alterClientQuotas() {
	req := c.req.(*kmsg.AlterClientQuotasRequest)
	resp := req.ResponseKind().(*kmsg.AlterClientQuotasResponse)
	table, refused := c.server.opts.Quotas, operator(c)
	if refused == nil && table == nil {
		refused = &unfulfilledError{codeUnsupportedVersion, "this broker has no quotas"}
	}
	c.conn.work.Go(func() {
		for _, entry := range req.Entries {
			e, changes, err := quotaChanges(entry)
			if err = cmp.Or(refused, err); err == nil && !req.ValidateOnly {
				err = table.Alter(c.conn.ctx, e, changes)
			}
			out := kmsg.AlterClientQuotasResponseEntry{ErrorCode: c.code(err), ErrorMessage: errorMessage(err)}
			for _, part := range entry.Entity {
				out.Entity = append(out.Entity, kmsg.AlterClientQuotasResponseEntryEntity{Type: part.Type, Name: part.Name})
			}
			resp.Entries = append(resp.Entries, out)
		}
		if refused == nil {
			_ = table.Refresh() // the table's owner refreshes regularly, and reports a failure
		}
		c.respond(resp)
	})
}

func quotaChanges(entry kmsg.AlterClientQuotasRequestEntry) (e quota.Entity, changes []quota.Change, err error) {
	names := namesOf(&e)
	for _, part := range entry.Entity {
		n := names[part.Type]
		if n == nil || n.Match != quota.Absent {
			what := fmt.Sprintf("an entity must have a user, a client-id or one of each; %.100q is not allowed", part.Type)
			return e, nil, &unfulfilledError{codeInvalidRequest, what}
		}
		*n = quotaName(part.Name)
	}
	for _, op := range entry.Ops {
		kind := slices.Index(quota.Names[:], op.Key)
		if kind < 0 {
			what := fmt.Sprintf("unknown quota %.100q; supported: %s", op.Key, strings.Join(quota.Names[:], ", "))
			return e, nil, &unfulfilledError{codeInvalidRequest, what}
		}
		changes = append(changes, quota.Change{Kind: quota.Kind(kind), Rate: op.Value, Remove: op.Remove})
	}
	return e, changes, quota.Check(e, changes)
}
