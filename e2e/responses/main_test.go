package responses

import (
	"testing"

	"github.com/polylog-broker/polylog/e2e/harness"
	"github.com/polylog-broker/polylog/e2e/internal/client"
	"github.com/polylog-broker/polylog/e2e/sim/polylog"
	"github.com/polylog-broker/polylog/logstore/seed"
)

var must = client.Must

func TestMain(m *testing.M) { polylog.All(m, nil) }

func TestPeersRespondAsExpected(t *testing.T) {
	seed.Soak(t)
	t.Run("RabbitMQ", func(t *testing.T) {
		p, err := harness.LaunchRabbitMQ("management.tcp.ip = 127.0.0.1", "management.tcp.port = "+harness.OwnPort)
		must(t, err)
		defer p.Close()
		checkRecordedFields(t, p)
		checkAMQPPhrases(t, p.Address, p.OwnAddress)
	})
	t.Run("RabbitMQ's round trip", func(t *testing.T) {
		p, err := harness.LaunchRabbitMQ("management.tcp.ip = 127.0.0.1", "management.tcp.port = "+harness.OwnPort,
			"# plugin rabbitmq_shovel", "# plugin rabbitmq_federation")
		must(t, err)
		defer p.Close()
		checkManagementRoundTrip(t, p.Address, p.OwnAddress)
	})
	t.Run("Kafka", func(t *testing.T) {
		p, err := harness.LaunchKafka()
		must(t, err)
		defer p.Close()
		checkKafkaPhrases(t, p.Address)
	})
}
