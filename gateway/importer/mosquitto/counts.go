package mosquitto

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/eclipse/paho.golang/paho"

	"github.com/polylog-broker/polylog/gateway/importer"
	"github.com/polylog-broker/polylog/internal/tick"
)

// Mosquitto silently drops the retained messages that a subscriber cannot receive at once. Only its
// counters in $SYS reveal that. They are read over a separate connection, on which nothing is
// dropped.

const (
	sysUptime   = "$SYS/broker/uptime" // the first topic of each update
	sysDropped  = "$SYS/broker/publish/messages/dropped"
	sysRetained = "$SYS/broker/retained messages/count" // includes the retained messages in $SYS
	sysOffline  = "$SYS/broker/clients/disconnected"

	// fewRetained is the lowest default of max_queued_messages. Fewer messages need no check.
	fewRetained = 100
	// updateTimeout is somewhat longer than Mosquitto's default sys_interval.
	updateTimeout = 15 * time.Second
	sysTopicsMax  = 1 << 20

	// Mosquitto reads the limit only at its start, and without persistence a restart loses the
	// messages.
	liftLimit = "add `max_queued_messages 0` and `persistence true` to mosquitto.conf, reload Mosquitto, " +
		"restart it once it has saved mosquitto.db, and import again"
)

// sourceCounts tracks the source's $SYS topics.
type sourceCounts struct {
	client  *paho.Client
	updated chan struct{} // signalled when an update has begun

	mu           sync.Mutex
	values       map[string]int64 // values of the retained topics; 0 if a value is not a number
	firstDropped int64
}

func (m *Mosquitto) followCounts(ctx context.Context, lost func(error)) (s *sourceCounts, err error) {
	s = &sourceCounts{updated: make(chan struct{}, 1), values: map[string]int64{}}
	receive := func(p *paho.Publish) {
		m.checkForPolylog(p.Topic, p.Payload)
		s.receive(p)
	}
	if s.client, err = m.connect(ctx, receive, lost); err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, importer.AnswerTimeout)
	defer cancel()
	all := paho.SubscribeOptions{Topic: "$SYS/#", RetainAsPublished: true}
	if ack, err := s.client.Subscribe(ctx, &paho.Subscribe{Subscriptions: []paho.SubscribeOptions{all}}); ack == nil {
		disconnect(s.client)
		return nil, fmt.Errorf("subscribing at %s: %w", m.Address, err)
	}
	return s, nil // if the subscription is refused, there are no counts
}

func (s *sourceCounts) receive(p *paho.Publish) {
	s.mu.Lock()
	defer s.mu.Unlock()
	_, known := s.values[p.Topic]
	if !p.Retain || !known && len(s.values) >= sysTopicsMax {
		return
	}
	s.values[p.Topic], _ = strconv.ParseInt(string(p.Payload), 10, 64)
	if p.Topic == sysDropped && !known {
		s.firstDropped = s.values[p.Topic]
	}
	if p.Topic == sysUptime && len(s.updated) == 0 {
		s.updated <- struct{}{}
	}
}

// awaitUpdate waits for the source to republish its counters, and reports whether it did.
func (s *sourceCounts) awaitUpdate(ctx context.Context) bool {
	s.mu.Lock()
	_, counts := s.values[sysDropped]
	if len(s.updated) > 0 {
		<-s.updated
	}
	s.mu.Unlock()
	if !counts {
		return false
	}
	select {
	case <-s.updated:
		return tick.Sleep(ctx, importer.QuietTime/2) == nil // the counters are published after the uptime
	case <-time.After(updateTimeout):
	case <-ctx.Done():
	}
	return false
}

// checkComplete returns an error if the source may have dropped messages, given its sent count.
func (m *Mosquitto) checkComplete(ctx context.Context, s *sourceCounts, read int64) error {
	if read < fewRetained {
		return nil
	}
	if !s.awaitUpdate(ctx) {
		if ctx.Err() == nil {
			m.WarnOnce("the source's $SYS topics have no message counts, so messages may be missing. Unless you have already lifted its limit, %s", liftLimit)
		}
		return context.Cause(ctx)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	missing, dropped := s.values[sysRetained]-int64(len(s.values))-read, s.values[sysDropped]-s.firstDropped
	// The source counts all retained messages, and a message that two filters match is read twice.
	ordinary := slices.DeleteFunc(slices.Clone(m.Filters), func(f string) bool { return strings.HasPrefix(f, "$") })
	switch canCompare := slices.Equal(ordinary, []string{"#"}); {
	case canCompare && missing <= 0:
	case dropped > 0:
		return fmt.Errorf("the import is incomplete: %s has sent %d retained messages, and dropped %d; %s", m.Address, read, dropped, liftLimit)
	case canCompare:
		m.WarnOnce("the source has %d more retained messages than it has sent: they are new, begin with $, or the importer's user may not read them", missing)
	}
	return nil
}

// leaveSessions reports the sessions that may hold messages. They cannot be imported, because MQTT
// delivers a session only to its own client.
func (m *Mosquitto) leaveSessions(s *sourceCounts) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.values) == 0 { // Mosquitto grants a subscription even to topics that the user may not read
		m.WarnOnce("the importer's user cannot read $SYS, so offline sessions are not counted; " +
			"if the user may not read # either, retained messages are MISSING")
	}
	if n := s.values[sysOffline]; n > 0 {
		m.Leave("the sessions of offline clients", fmt.Errorf("the source has %d, whose subscriptions and waiting messages cannot be read; "+
			"let those clients connect there once more before they move", n))
	}
}

const sysVersion = "$SYS/broker/version"

// mosquittoLacks lists the data of a Polylog source that this import does not copy.
const mosquittoLacks = "sessions, with their subscriptions and waiting messages; topics, queues, bindings and schemas; " +
	"users and rules that are not in the given files"

// checkForPolylog detects a Polylog source from a $SYS message.
func (m *Mosquitto) checkForPolylog(topic string, payload []byte) {
	if topic == sysVersion && strings.HasPrefix(string(payload), "polylog ") {
		m.WarnOfPolylog(mosquittoLacks)
	}
}
