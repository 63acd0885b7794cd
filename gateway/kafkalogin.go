package gateway

import (
	"context"
	"net"
	"time"

	"github.com/polylog-broker/polylog/gateway/config"
	"github.com/polylog-broker/polylog/gateway/internal/api"
	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/protocols/stream"
	"github.com/polylog-broker/polylog/viewlayer/access"
)

// kafkaAuthPlan holds the settings kafka.anonymous and kafka.vhosts.
type kafkaAuthPlan struct {
	anonymous string
	vhosts    config.KafkaVhosts
}

// kafkaClosedKey exists once the log has held a user or a grant. It keeps the deletion of the last
// one from opening Kafka to everybody again.
const kafkaClosedKey = "kafka/needs-login"

// kafkaClosedStep is how soon anonymous connections end after the first user or grant.
const kafkaClosedStep = time.Second

// isKafkaClosed reports whether kafka.anonymous=auto now admits only local clients.
func (g *Gateway) isKafkaClosed() bool {
	_, marked := g.store.Get(kafkaClosedKey)
	return marked || g.views.logins.Table().IsUsed()
}

// isKafkaOpen reports whether clients from other machines need no login on a Kafka listener.
func (g *Gateway) isKafkaOpen(encrypted bool) bool {
	mode := g.plan.kafkaAuth.anonymous
	return mode == "all" || mode == "auto" && !encrypted && !g.isKafkaClosed() && !g.isRestricted()
}

func (g *Gateway) kafkaVhosts() (vhosts []string) {
	k := &g.opts.Config.Kafka
	for _, l := range append(k.Listeners(), k.ListenersTLS()...) {
		vhosts = append(vhosts, g.plan.kafkaAuth.vhosts.Of(l.Name))
	}
	return vhosts
}

// admitsAnonymousKafka reports whether the client on conn may skip authentication.
func (g *Gateway) admitsAnonymousKafka(conn net.Conn) bool {
	if g.opts.Config.OldImage.Kafka.Source != "" && g.requiresKafkaLogin(conn.LocalAddr()) {
		return false
	}
	isLocal := stream.IsLocal(conn.RemoteAddr(), g.nearAnonymousIf(g.plan.guess.guest))
	return g.plan.kafkaAuth.anonymous != "none" && (isLocal || g.isKafkaOpen(access.IsEncrypted(conn)))
}

// closeKafkaWhenUsed returns the periodic task that ends open access under kafka.anonymous=auto.
func (g *Gateway) closeKafkaWhenUsed() func(context.Context) (time.Duration, error) {
	reported := false
	return func(ctx context.Context) (time.Duration, error) {
		if !g.isKafkaClosed() {
			return kafkaClosedStep, nil
		}
		if !reported && g.plan.kafkaAuth.anonymous == "auto" {
			g.log.Warn(api.KafkaClosed)
			g.kafka.ReviewAnonymous()
		}
		reported = true
		if _, marked := g.store.Get(kafkaClosedKey); marked {
			return never, nil
		}
		_, err := g.store.Commit(ctx, logstore.Txn{Do: []logstore.Op{logstore.Put(kafkaClosedKey, []byte{1})}, MakesRoom: true})
		return kafkaClosedStep, err
	}
}
