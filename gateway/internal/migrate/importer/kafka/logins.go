package kafka

import (
	"context"
	"fmt"
)

// checkLogins finds out whether the source's clients would reach the imported vhost. If the
// importer needs no SASL at the source, its clients are assumed to use none either.
func (k *Kafka) checkLogins(ctx context.Context) error {
	a, err := k.KafkaAccess(ctx, k.Vhost)
	if err != nil {
		return err
	}
	if a.NeedsLogin && k.SASL == nil && k.TLS == nil {
		k.WarnOnce("the source admits anonymous clients, but Polylog refuses those on other machines; give them logins, or set kafka.anonymous=all")
	}
	k.vhostObstacle = ""
	if a.LacksListener {
		problem := fmt.Sprintf("no Kafka listener defaults to vhost '%s', so clients would use another vhost; "+
			"set kafka.vhosts, or give them users without the tag administrator, and let them log in as '%[1]s:USER'", k.Vhost)
		k.WarnOnce("%s", problem)
		if a.LacksUsers && k.SASL == nil {
			k.vhostObstacle = problem
		}
	}
	return nil
}
