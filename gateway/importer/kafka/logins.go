package kafka

import (
	"context"
	"fmt"
	"slices"

	"github.com/polylog-broker/polylog/protocols/stream"
)

const refusesAnonymous = "the source admits anonymous clients, but Polylog refuses those on other machines; " +
	"set kafka.anonymous=all, or give them logins and run the importer with -clients-log-in"

// checkLogins finds out whether the source's clients would reach the imported vhost. If the
// importer needs neither SASL nor a certificate at the source, its clients count as anonymous.
func (k *Kafka) checkLogins(ctx context.Context) error {
	a, err := k.KafkaAccess(ctx, k.Vhost)
	if err != nil {
		return err
	}
	k.loginBlocker = ""
	isAnonymous := k.SASL == nil && (k.TLS == nil || len(k.TLS.Certificates) == 0)
	if a.NeedsLogin && isAnonymous && !k.ClientsLogIn {
		k.WarnOnce("%s", refusesAnonymous)
		if k.Back && k.servesOtherMachines(ctx) {
			k.loginBlocker = refusesAnonymous
		}
	}
	k.vhostBlocker = ""
	if a.LacksListener {
		problem := fmt.Sprintf("no Kafka listener defaults to vhost '%s', so clients would use another vhost; "+
			"set kafka.vhosts, or give them users without the tag administrator, and let them log in as '%[1]s:USER'", k.Vhost)
		k.WarnOnce("%s", problem)
		if a.LacksUsers && k.SASL == nil {
			k.vhostBlocker = problem
		}
	}
	return nil
}

// servesOtherMachines is false if Polylog's Kafka listeners are known to be on loopback addresses.
func (k *Kafka) servesOtherMachines(ctx context.Context) bool {
	type listener struct {
		Protocol string
		Address  string `json:"ip_address"`
	}
	var overview struct{ Listeners []listener }
	return k.Get(ctx, "/api/overview", &overview) != nil || slices.ContainsFunc(overview.Listeners, func(l listener) bool {
		return (l.Protocol == "kafka" || l.Protocol == "kafka_tls") && !stream.IsLocalHost(l.Address)
	})
}
