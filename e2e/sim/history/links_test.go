package history

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/polylog-broker/polylog/e2e/sim"
)

// In the scene "link", one link carries a queue's messages to a stream, and another from there to a
// queue. An operator pauses them meanwhile. Each confirmed message must arrive once.

func carryByLinks(s scene, _ time.Duration) {
	in, stream, out := s.name+"-in", s.name+"-stream", s.name+"-out"
	c := s.newClient()
	s.retry("stuck", "the queues are declared", c, func(v *visit) error {
		ch, err := v.channel()
		for _, q := range [][2]string{{in, "classic"}, {stream, "stream"}, {out, "quorum"}} {
			if err == nil {
				_, err = ch.QueueDeclare(q[0], true, false, false, false, amqp.Table{"x-queue-type": q[1]})
			}
		}
		return err
	})
	s.addLink(in, "-from", "queue:"+in, "-to", "queue:"+stream)
	s.addLink(out, "-from", "queue:"+stream, "-to", "queue:"+out, "-start", "first")
	var confirmed []string
	for round := range 3 {
		attempt := 0
		s.retry("stuck", "a burst is confirmed", c, func(v *visit) error {
			attempt++
			for i := range 1 + rand.IntN(10) {
				body := fmt.Sprint(round, "/", attempt, "/", i)
				if err := v.publishConfirmed(in, body); err != nil {
					return err
				}
				confirmed = append(confirmed, body)
			}
			return nil
		})
		s.repeat("link pause " + pick(c.rand, in, out))
		s.repeat("link resume " + in)
		s.repeat("link resume " + out)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.lastChecks = append(s.lastChecks, func() { s.checkCarried(c, in, out, confirmed) })
}

// addLink returns once a command on the link has succeeded. "Already exists" proves too little,
// because the command only reads for that, and may see an attempt that is not durable.
func (s scene) addLink(name string, flags ...string) {
	s.await("stuck", s.script.longest()+patience, "the link "+name+" is added", func() error {
		out, err := s.command(append([]string{"link", "add", name}, flags...)...)
		if strings.Contains(out, "already") {
			_, err = s.command("link", "resume", name)
		}
		return err
	})
}

func (s scene) checkCarried(c *client, in, out string, confirmed []string) {
	s.repeat("link resume " + in) // a pause without an answer may have taken effect late
	s.repeat("link resume " + out)
	s.retry("stuck", "the last message is confirmed", c, func(v *visit) error { return v.publishConfirmed(in, foreign) })
	var got []string
	s.await("lost", resumeLimit, s.name+": the last message has passed both links", func() error {
		return within(resumeLimit, func(ctx context.Context) error {
			ch, err := c.newVisit(ctx).channel()
			for ok := true; err == nil && ok; {
				var d amqp.Delivery
				if d, ok, err = ch.Get(out, true); ok {
					got = append(got, string(d.Body))
				}
			}
			if err == nil && !slices.Contains(got, foreign) {
				err = fmt.Errorf("%d have come", len(got))
			}
			return err
		})
	})
	s.repeat("link delete "+in, "has no link")
	s.repeat("link delete "+out, "has no link")
	s.mu.Lock()
	defer s.mu.Unlock()
	got = slices.DeleteFunc(got, func(body string) bool { return body == foreign })
	if len(slices.Compact(slices.Sorted(slices.Values(got)))) < len(got) {
		s.wrong("twice", "%s: the links have carried %v", s.name, got)
	}
	sure := slices.DeleteFunc(got, func(body string) bool { return !slices.Contains(confirmed, body) })
	if s.isCluster() { // a leader that lags may take messages beside its successor
		slices.Sort(sure)
		slices.Sort(confirmed)
	}
	if !slices.Equal(sure, confirmed) {
		s.wrong("lost", "%s: the links have carried %v of %v", s.name, sure, confirmed)
	}
}

func TestLinksCarryOnceThroughALossOfPower(t *testing.T) {
	t.Parallel()
	sim.Needed(t)
	steps := mustParse(t, "for 6s; queue a; write a amqp; read a amqp; 1s+0s link; 1100ms+1s power n1")
	if o := (history{1, 1, steps}).run(t.Context()); o.rule != "" || !strings.Contains(o.log, "the last message is confirmed") {
		t.Error(o)
	}
}
