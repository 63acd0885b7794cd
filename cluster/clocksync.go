package cluster

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/polylog-broker/polylog/internal/tick"
)

const (
	// clockEvery is how often a node checks its clock and polls the other nodes' clocks. While all
	// clocks agree, polling slows to idleEvery.
	clockEvery = 500 * time.Millisecond
	// clockWait is how long a joining node waits for a majority's time. Older releases never answer.
	clockWait = time.Second
)

// clockMessage is a time request. The response echoes it and adds a clockReport.
type clockMessage struct {
	Asked time.Duration `json:"asked"` // send time, relative to the requester's start
	clockReport
}

// startClock exchanges clock readings with the other nodes until the Peer closes.
func (p *Peer) startClock() error {
	p.clock = newClock(p.o.Node, time.Time.UnixNano)
	began, answers := time.Now(), "clock."+p.id
	if err := p.answer("clock", func(m *nats.Msg) {
		var q clockMessage
		if json.Unmarshal(m.Data, &q) == nil {
			reply(m, clockMessage{q.Asked, p.clock.report()})
		}
	}); err != nil {
		return err
	}
	if err := p.answer(answers, func(m *nats.Msg) {
		var a clockMessage
		if json.Unmarshal(m.Data, &a) == nil && a.Node != p.o.Node {
			p.clock.note(reading{a.clockReport, began.Add(a.Asked), time.Now()})
			p.clock.compare(p.nodeCount())
		}
	}); err != nil {
		return err
	}
	go func() {
		var wrong []string
		for round := time.Duration(0); ; round += clockEvery {
			if round%idleEvery == 0 || len(wrong) > 0 || !p.clock.report().Agreed {
				request := fmt.Appendf(nil, `{"asked":%d}`, time.Since(began))
				// A lost request is repeated in the next round.
				p.b.nc.PublishRequest(p.o.subject("clock"), p.o.subject(answers), request)
			}
			select {
			case <-p.b.life.Done():
				return
			case <-time.After(tick.Pause(clockEvery)):
			}
			p.clock.compare(p.nodeCount())
			wrong = p.logClocks(wrong)
		}
	}()
	return nil
}

// nodeCount returns the size of the cluster, as far as this process knows it.
func (p *Peer) nodeCount() int {
	p.mu.Lock()
	member := p.member
	p.mu.Unlock()
	if member == nil {
		return len(p.o.Seeds)
	}
	return max(len(member.Members()), len(p.o.Seeds))
}

// logClocks logs changes in the set of skewed clocks, and returns the current set.
func (p *Peer) logClocks(before []string) []string {
	wrong := p.clock.wrong()
	for _, node := range wrong {
		if !slices.Contains(before, node) {
			p.o.log.Errorf("%s", p.clockWarning(node))
		}
	}
	if len(wrong) == 0 && len(before) > 0 {
		p.o.log.Infof("the clocks of the running nodes agree again")
	}
	return wrong
}

func (p *Peer) clockWarning(node string) string {
	offset, direction := p.clock.offset(node), "ahead"
	if offset < 0 {
		direction = "behind"
	}
	return fmt.Sprintf("the clock of node '%s' is %v %s, so the node uses the time of the others: synchronize its clock",
		node, offset.Abs().Round(100*time.Millisecond), direction)
}

// awaitClock waits a moment for the majority's time, so that a node with a wrong clock does not
// expire stored data prematurely.
func (n *Node) awaitClock(ctx context.Context) {
	if len(n.o.Seeds) == 0 && !slices.ContainsFunc(n.Members(), func(m Member) bool { return m.Name != n.o.Node }) {
		return
	}
	for began := time.Now(); !n.p.clock.report().Agreed && time.Since(began) < clockWait && ctx.Err() == nil; {
		time.Sleep(clockWait / 50)
	}
}

// Now returns the cluster's time. That is this machine's time, unless its clock is more than a
// second away from the majority's. Do not use it for deadlines of sockets or contexts.
func (n *Node) Now() time.Time { return n.p.clock.now() }
