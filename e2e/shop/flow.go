// Package shop is a sample application that keeps running while its services switch protocols.
// Senders number their messages per customer, and a Tally verifies that a service handled each
// message once and in order. The clients are amqp091-go, franz-go and Paho, and they reconnect when
// a node fails.
//
// The tests verify docs/start/tutorial.md, and the demo reuses part of the package. Start with
// flow.go.
package shop

import (
	"context"
	"encoding/json"
	"fmt"
	"sync"
	"sync/atomic"
	"time"
)

// Customers is how many messages a round has: one for each customer.
const Customers = 16

const (
	patience   = 30 * time.Second
	retryPause = 20 * time.Millisecond
	roundPause = 5 * time.Millisecond
)

// message is the body of every message, as JSON.
type message struct {
	Customer string `json:"customer"`
	Round    int64  `json:"round"`
}

func (m message) body() []byte {
	return fmt.Appendf(nil, `{"customer":%q,"round":%d}`, m.Customer, m.Round)
}

func customer(i int) string { return fmt.Sprint("c", i) }

// Sender sends messages by one protocol.
type Sender interface {
	// send returns nil once the broker has confirmed all the messages.
	send([]message) error
	close()
}

// Flow sends rounds of messages. The zero value begins with round 0.
type Flow struct{ confirmed atomic.Int64 }

// Rounds returns how many rounds are confirmed.
func (f *Flow) Rounds() int64 { return f.confirmed.Load() }

// Start sends round after round until stop is called. A round that fails is sent again.
func (f *Flow) Start(s Sender) (stop func()) {
	return background(func(ctx context.Context) {
		defer s.close()
		for ; ctx.Err() == nil; pause(ctx, roundPause) {
			round := make([]message, Customers)
			for i := range round {
				round[i] = message{customer(i), f.Rounds()}
			}
			if s.send(round) == nil {
				f.confirmed.Add(1)
			}
		}
	})
}

// background runs f until stop is called. stop waits for f, and may be called again.
func background(f func(context.Context)) (stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	running.Go(func() { f(ctx) })
	return func() {
		cancel()
		running.Wait()
	}
}

func pause(ctx context.Context, d time.Duration) {
	select {
	case <-ctx.Done():
	case <-time.After(d):
	}
}

// Tally records what one service has handled, by whichever protocol. The zero value is empty.
type Tally struct {
	mu      sync.Mutex
	handled map[message]bool
	latest  map[string]int64 // round, by customer
	counts  Counts
}

// Counts are the sums of a Tally.
type Counts struct {
	ByAMQP, ByKafka, ByMQTT int64
	Twice                   int64
	OutOfOrder              int64 // came after a later message of their customer
	Wrong                   int64 // were not sent like this, or lack the customer as their key
}

// note records a message. by is the counter of its protocol, and key is nil outside Kafka.
func (t *Tally) note(by *int64, key, body []byte) {
	var m message
	err := json.Unmarshal(body, &m)
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.handled == nil {
		t.handled, t.latest = map[message]bool{}, map[string]int64{}
	}
	*by++
	switch {
	case err != nil || by == &t.counts.ByKafka && string(key) != m.Customer:
		t.counts.Wrong++
	case t.handled[m]:
		t.counts.Twice++
	case m.Round < t.latest[m.Customer]:
		t.counts.OutOfOrder++
	}
	t.handled[m], t.latest[m.Customer] = true, max(t.latest[m.Customer], m.Round)
}

// Counts returns the sums so far.
func (t *Tally) Counts() Counts {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.counts
}

// Missing returns an error unless all messages of the rounds from <= round < to were handled.
func (t *Tally) Missing(from, to int64) error {
	t.mu.Lock()
	defer t.mu.Unlock()
	var missing []message
	for round := from; round < to; round++ {
		for i := range Customers {
			if m := (message{customer(i), round}); !t.handled[m] {
				missing = append(missing, m)
			}
		}
	}
	if len(missing) == 0 {
		return nil
	}
	return fmt.Errorf("%d messages of the rounds %d to %d are missing, first %v", len(missing), from, to, missing[:min(len(missing), 5)])
}
