package rabbitmq

import (
	"cmp"
	"errors"
	"slices"

	"github.com/polylog-broker/polylog/gateway/importer/sidebyside"
)

var errOfMigration = errors.New("an import with -both has declared it; run that import again and then finish it, or delete the queue")

// limitKeys are the policy keys by which a queue drops or refuses messages. A queue's arguments
// cannot override them, because the lower value applies.
var limitKeys = []string{"message-ttl", "expires", "max-length", "max-length-bytes", "delivery-limit"}

// limitsIn returns a function that names a policy of the source that may limit a queue, or "".
func limitsIn(rules []*rule, vhost string) func(queue string) string {
	policies := slices.DeleteFunc(slices.Clone(rules), func(r *rule) bool {
		return !r.isPolicy() || r.vhost != vhost || r.policy().text("apply-to") == "streams"
	})
	slices.SortStableFunc(policies, func(a, b *rule) int { return cmp.Compare(b.priority(), a.priority()) })
	matchers := make([]func(string) bool, len(policies))
	for i, r := range policies {
		matchers[i] = r.matcher()
	}
	return func(queue string) string {
		decided := map[*ruleKind]int64{} // the priority that applies, for user and operator policies
		for i, r := range policies {
			if priority, is := decided[r.ruleKind]; is && priority > r.priority() || !matchers[i](queue) {
				continue
			}
			definition := r.policy().object("definition")
			if slices.ContainsFunc(limitKeys, func(key string) bool { return definition[key] != nil }) {
				return r.String()
			}
			if scope := r.policy().text("apply-to"); scope == "all" || scope == "queues" {
				decided[r.ruleKind] = r.priority()
			}
		}
		return ""
	}
}

func (r *RabbitMQ) warnOfRelayLimits(file definitions, vhost string, relays []string) {
	if len(relays) == 0 {
		return
	}
	limitOn := limitsIn(rulesOf(file), vhost)
	for _, name := range relays {
		if policy := limitOn(name); policy != "" {
			r.WarnOnce("%s", sidebyside.RelayLimitWarning(policy))
		}
	}
}
