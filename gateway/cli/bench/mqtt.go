package bench

import (
	"cmp"
	"context"
	"crypto/x509"
	"fmt"
	"net"
	"net/url"
	"strings"
	"sync/atomic"
	"time"

	"github.com/polylog-broker/polylog/internal/printable"
	"github.com/polylog-broker/polylog/protocols/mqtt/wire"
)

// MQTT drives a broker through MQTT with clean sessions. Each subscriber receives every message,
// so the load must have Broadcast set. It runs one round at a time.
type MQTT struct {
	URL     string         // mqtt://user:password@host:port, comma-separated for several nodes
	Trust   *x509.CertPool // CAs for mqtts://; nil means the system's
	Topic   string         // prefix of all topics
	Version string         // 3.1, 3.1.1 or 5
	QoS     int            // used by publishers and subscribers
	// Backlog limits the messages of all publishers that are sent but not delivered. MQTT brokers
	// drop messages for a subscriber that falls behind, instead of slowing the publishers down.
	Backlog int

	nodes    []*url.URL
	version  wire.Version
	backlogs []backlog // one per producer of the current round
}

// deliveriesMax limits the backlog multiplied by the number of subscribers, so that a wide fan-out
// ends soon after its publishers stop.
const deliveriesMax = 50_000

var mqttPorts = map[string]string{"mqtt": "1883", "mqtts": "8883"}

var mqttVersions = map[string]wire.Version{"3.1": wire.V31, "3.1.1": wire.V311, "5": wire.V5}

// MQTTTarget returns the target ratio of Polylog's throughput to another broker's.
func MQTTTarget(qos int) float64 {
	if qos == 0 {
		return 1
	}
	return 3
}

// Check validates the settings. It must be called before the first round.
func (m *MQTT) Check() error {
	m.nodes = nil
	for _, text := range nodesIn(m.URL) {
		u, err := url.Parse(text)
		if err != nil || mqttPorts[u.Scheme] == "" || u.Hostname() == "" || len(text) > wire.MaxFieldSize {
			return fmt.Errorf("%q is not of the form mqtt://user:password@host:port", printable.URL(text))
		}
		u.Host = net.JoinHostPort(u.Hostname(), cmp.Or(u.Port(), mqttPorts[u.Scheme]))
		m.nodes = append(m.nodes, u)
	}
	switch m.version = mqttVersions[m.Version]; {
	case m.version == 0:
		return fmt.Errorf("the version must be one of 3.1, 3.1.1 and 5, not %q", m.Version)
	case m.QoS < 0 || m.QoS > 2:
		return fmt.Errorf("the QoS must be 0, 1 or 2, not %d", m.QoS)
	case m.Backlog < 1:
		return fmt.Errorf("the backlog must be at least 1, not %d", m.Backlog)
	case !wire.ValidTopic(m.topic(0, clientsMax)):
		return fmt.Errorf("a topic cannot begin with %q", m.Topic)
	}
	return nil
}

// Name implements Broker.
func (m *MQTT) Name() string { return strings.Join(m.Addresses(), ", ") }

// Addresses implements Broker.
func (m *MQTT) Addresses() (all []string) {
	for _, n := range m.nodes {
		all = append(all, n.Host)
	}
	return all
}

// topic returns a topic of a round, or its filter if the last level is a wildcard.
func (m *MQTT) topic(round uint64, lastLevel any) []byte {
	return fmt.Appendf(nil, "%s/%08x/%v", m.Topic, uint32(round), lastLevel)
}

func (m *MQTT) setup(_ context.Context, r *round) error {
	limit := min(m.Backlog, deliveriesMax/max(r.load.Consumers, 1))
	m.backlogs = make([]backlog, r.load.Producers)
	for i := range m.backlogs {
		m.backlogs[i] = backlog{
			limit:       int64(max(limit/r.load.Producers, 1)),
			subscribers: int64(r.load.Consumers),
			shrunk:      make(chan struct{}, 1),
		}
	}
	return nil
}

// remove has nothing to do: the sessions are clean, and MQTT cannot delete a topic.
func (m *MQTT) remove(context.Context, *round) (int64, error) { return -1, nil }

// backlog keeps one publisher at most limit messages ahead of the average subscriber.
type backlog struct {
	limit, subscribers int64
	deliveries         atomic.Int64
	shrunk             chan struct{} // signalled when the backlog shrinks
}

// delivered counts one delivery. Any subscriber may call it.
func (b *backlog) delivered() {
	if b.deliveries.Add(1)%b.subscribers == 0 {
		select {
		case b.shrunk <- struct{}{}:
		default:
		}
	}
}

// capacity waits until the publisher may send more, and returns how many messages. It returns 0
// when ctx ends, or after patience without any delivery.
func (b *backlog) capacity(ctx context.Context, sent uint64, patience time.Duration) int {
	if b.subscribers == 0 {
		return windowMax
	}
	for {
		if n := b.limit - int64(sent) + b.deliveries.Load()/b.subscribers; n > 0 {
			return int(n)
		}
		select {
		case <-b.shrunk:
		case <-time.After(patience):
			return 0
		case <-ctx.Done():
			return 0
		}
	}
}
