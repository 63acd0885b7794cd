package sidebyside

import (
	"context"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/polylog-broker/polylog/viewlayer/access"
)

// A RabbitMQ delivery shows the exchange to which the message was published, and RabbitMQ routes by
// that exchange. A message that must reach only one queue therefore shows an ingress exchange, and
// a worker that retries through that exchange needs permission to publish to it.

// shortOfRights returns the source's users who may consume a queue and publish to an exchange that
// leads to it, but not to the ingress exchange that stands for that exchange.
func (v *vhost) shortOfRights(ctx context.Context, theirs *view) (users []string, err error) {
	var permissions []struct{ User, Write, Read string }
	source := v.sides[there]
	if err := source.get(ctx, source.path("vhosts", "permissions"), &permissions); err != nil && !isRefusal(err) {
		return nil, err
	}
	var feeds map[string][]string
	for _, p := range permissions {
		if matchesAll(p.Write) {
			continue
		}
		if feeds == nil {
			feeds = theirs.feeds()
		}
		mayWrite, mayRead, lacking := matcher(p.Write), matcher(p.Read), map[string]bool{}
		for queue, exchanges := range feeds {
			for _, x := range exchanges {
				if mayWrite(x) && mayRead(queue) && !mayWrite(ingressName(queue, x)) {
					lacking[regexp.QuoteMeta(ingressName(queue, x))], lacking[regexp.QuoteMeta(ingressName(queue, ""))] = true, true
				}
			}
		}
		if len(lacking) > 0 {
			users = append(users, fmt.Sprintf(`'%s' in vhost '%s' (^(%s)$)`, p.User, v.name, strings.Join(slices.Sorted(maps.Keys(lacking)), "|")))
		}
	}
	return users, nil
}

// feeds returns the exchanges from which a message can be routed to each shared queue.
func (v *view) feeds() map[string][]string {
	feeds, upstream := map[string][]string{}, map[End][]string{}
	for exchange, to := range v.links {
		upstream[to] = append(upstream[to], exchange)
	}
	for name := range v.queues {
		exchanges := slices.Clone(upstream[End{"queue", name}])
		for i := 0; i < len(exchanges); i++ {
			for _, x := range upstream[End{"exchange", exchanges[i]}] {
				if !slices.Contains(exchanges, x) {
					exchanges = append(exchanges, x)
				}
			}
		}
		feeds[name] = exchanges
	}
	return feeds
}

// matcher compiles a permission's pattern. An invalid pattern allows nothing.
func matcher(pattern string) func(name string) bool {
	matches, err := access.CompilePattern(pattern)
	return func(name string) bool {
		if err != nil {
			return false
		}
		is, err := matches(name)
		return is && err == nil
	}
}
