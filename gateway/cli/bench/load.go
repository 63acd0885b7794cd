package bench

import (
	"fmt"
	"math"
	"time"
)

// Load describes the traffic of one round. A zero field takes its default, if it has one.
type Load struct {
	Producers int // default 1, at most clientsMax
	Consumers int // at most clientsMax; with 0, the messages stay in the broker
	Queues    int // number of queues or partitions, over which the clients are spread; default 1
	Size      int // body size in bytes, at least 32; default 1024
	Window    int // how many messages a producer may send past its oldest unconfirmed one; default 1000
	// Rate is the total messages per second of all producers. Each message has a scheduled time, from
	// which its latencies are measured. 0 means as fast as the broker accepts them.
	Rate float64
	// Messages limits the total messages of all producers, and Time limits how long they send. Sending
	// ends at whichever limit is reached first. 0 means no limit.
	Messages int64
	Time     time.Duration
	// Patience is how long the round waits without progress before it gives up. Default: 15 s.
	Patience time.Duration
	Routing  // AMQP only
	// Feature is "", limits, dead-letter or priority, see feature.go. AMQP only.
	Feature string
	// Broadcast means that every consumer gets every message, as if it had its own queue. MQTT and
	// STOMP only.
	Broadcast bool
}

const (
	clientsMax = 10_000
	windowMax  = 1 << 20
	sizeMax    = 128 << 20
)

// withDefaults returns the load with its defaults filled in, or an error if it is invalid.
func (l Load) withDefaults() (Load, error) {
	for _, f := range []struct {
		name            string
		n               *int
		value, min, max int
	}{
		{"producers", &l.Producers, 1, 1, clientsMax},
		{"consumers", &l.Consumers, 0, 0, clientsMax},
		{"queues or partitions", &l.Queues, 1, 1, clientsMax},
		{"the size", &l.Size, 1024, stampBytes, sizeMax},
		{"the window", &l.Window, 1000, 1, windowMax},
	} {
		if *f.n == 0 {
			*f.n = f.value
		}
		if *f.n < f.min || *f.n > f.max {
			return l, fmt.Errorf("%s must be from %d to %d, not %d", f.name, f.min, f.max, *f.n)
		}
	}
	switch {
	case l.Rate < 0 || math.IsNaN(l.Rate) || math.IsInf(l.Rate, 0):
		return l, fmt.Errorf("invalid rate: %v messages per second", l.Rate)
	case l.Messages < 0 || l.Messages > numbersMax:
		return l, fmt.Errorf("the number of messages must be from 1 to %d, not %d", int64(numbersMax), l.Messages)
	case l.Time < 0:
		return l, fmt.Errorf("invalid duration: %v", l.Time)
	case l.Messages == 0 && l.Time == 0:
		return l, fmt.Errorf("a message count or a duration is required")
	}
	if l.Patience <= 0 {
		l.Patience = 15 * time.Second
	}
	var err error
	if err = l.checkFeature(); err == nil {
		l.Routing, err = l.routing()
	}
	return l, err
}

// share returns how many of n items the i-th of count recipients gets in a round-robin
// distribution.
func share(n int64, i, count int) int64 {
	each := n / int64(count)
	if int64(i) < n%int64(count) {
		each++
	}
	return each
}

// pace limits a producer's send rate and message count. It belongs to the producer's goroutine.
type pace struct {
	r     *round
	index int    // the producer's index
	sent  uint64 // the number of the next message
	most  uint64 // total number of messages to send
	timer *time.Timer
}

func (r *round) pace(index int) *pace {
	p := &pace{r: r, index: index, most: numbersMax}
	if r.load.Messages > 0 {
		p.most = uint64(share(r.load.Messages, index, r.load.Producers))
	}
	return p
}

// due returns when message n should be sent.
func (p *pace) due(n uint64) time.Duration {
	return time.Duration((float64(n)*float64(p.r.load.Producers) + float64(p.index)) / p.r.load.Rate * 1e9)
}

// next waits until the producer may send. It returns the number of messages, from 1 to most, and
// the timestamp of the first one. It returns 0 when the producer is finished.
func (p *pace) next(most int) (n int, at time.Duration) {
	left := p.most - p.sent
	if left == 0 || p.r.over() {
		return 0, 0
	}
	n = int(min(left, uint64(most)))
	if p.r.load.Rate <= 0 {
		return n, p.r.now()
	}
	at = p.due(p.sent)
	if p.r.load.Time > 0 && at >= p.r.load.Time {
		return 0, 0
	}
	if wait := at - p.r.now(); wait > 0 {
		if p.timer == nil {
			p.timer = time.NewTimer(wait)
		} else {
			p.timer.Reset(wait)
		}
		select {
		case <-p.timer.C:
		case <-p.r.halted:
			return 0, 0
		}
	}
	until, due := p.r.now(), 1
	if p.r.load.Time > 0 {
		until = min(until, p.r.load.Time-1)
	}
	for due < n && p.due(p.sent+uint64(due)) <= until {
		due++
	}
	return due, at
}

// stamp returns the next message's stamp, and counts the message as sent. The stamp has the given
// time or, with a fixed rate, the message's scheduled time.
func (p *pace) stamp(at time.Duration) stamp {
	s := stamp{round: p.r.id, producer: uint32(p.index), number: p.sent, at: at}
	if p.r.load.Rate > 0 {
		s.at = p.due(p.sent)
	}
	p.sent++
	return s
}

// Check returns an error if the options are invalid.
func (l Load) Check() error {
	_, err := l.withDefaults()
	return err
}
