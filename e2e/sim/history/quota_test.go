package history

import (
	"context"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/polylog-broker/polylog/e2e/sim"
)

// In the scene "quota", a vhost of its own reaches its storage quota. Its publishers must be
// blocked, its consumer must get each confirmed message, and then the publishers must resume. The
// rules of the flows check that the default vhost is not affected.

const (
	quotaBytes = 10_000
	// quotaMessages is more than three nodes can accept if each uses the whole quota.
	quotaMessages = 12
)

func fillQuota(s scene, hold time.Duration) {
	c := s.newClient()
	c.vhost = s.name
	s.repeat("vhost add "+s.name, "already")
	// The quota comes first, so every node that knows the queue enforces it.
	s.repeat(fmt.Sprintf("limit set -vhost %s max-storage-bytes %d", s.name, quotaBytes))
	s.repeat("queue create -vhost "+s.name+" jobs", "already")

	unread := map[string]bool{}
	for i := 0; ; i++ {
		body := fmt.Sprintf("%0*d", quotaBytes/2, i)
		publish := func(v *visit) error { return v.publishConfirmed("jobs", body) }
		if i == 0 {
			s.retry("stuck", "the first message is confirmed", c, publish)
		} else if within(2*time.Second, func(ctx context.Context) error { return publish(c.newVisit(ctx)) }) != nil {
			break
		}
		if unread[body] = true; len(unread) == quotaMessages {
			s.mu.Lock()
			s.wrong("quota", "%s: %d messages of half the quota were confirmed", s.name, len(unread))
			s.mu.Unlock()
			break
		}
	}
	s.note("", "%s: the publisher is blocked after %d messages", s.name, len(unread))
	time.Sleep(hold)

	s.retry("lost", "the consumer gets each confirmed message", c, func(v *visit) error { return v.drain("jobs", unread) })
	s.retry("stuck", "the publisher resumes", c, func(v *visit) error {
		// A fault can bring back a message, or deliver a publish that was given up.
		if err := v.drain("jobs", nil); err != nil {
			return err
		}
		return v.publishConfirmed("jobs", foreign)
	})
	s.mu.Lock()
	defer s.mu.Unlock()
	s.lastChecks = append(s.lastChecks, func() { s.repeat("vhost delete " + s.name) })
}

// rationStorage gives the vhost of the flows a storage quota for a while, so that all rules apply
// to blocked publishers. A small quota blocks them throughout, and a larger one whenever the
// readers fall behind.
func rationStorage(s scene, hold time.Duration) {
	defer s.during(&s.unhealed, resumeLimit+wholeLimit)()
	_, err := s.command("limit", "set", "max-storage-bytes", fmt.Sprint(1<<rand.IntN(15)))
	if err != nil {
		s.mayBeRationed.Store(true)
	}
	time.Sleep(hold)
	s.repeat(liftQuota, "not found")
}

const liftQuota = "limit clear max-storage-bytes"

// liftLateQuota lifts a quota whose command has failed, and may have taken effect afterwards.
func (w *world) liftLateQuota() {
	if w.mayBeRationed.Load() {
		_, _ = w.command(strings.Fields(liftQuota)...) // the caller tries again while writes fail
	}
}

// drain acknowledges all ready messages of a queue, and removes them from unread. It fails unless
// unread is then empty.
func (v *visit) drain(queue string, unread map[string]bool) error {
	ch, err := v.channel()
	if err != nil {
		return err
	}
	for {
		switch d, ok, err := ch.Get(queue, false); {
		case err != nil:
			return err
		case ok:
			delete(unread, string(d.Body))
			if err := d.Ack(false); err != nil {
				return err
			}
		case len(unread) > 0:
			return fmt.Errorf("%d confirmed messages are missing", len(unread))
		default:
			return ch.Close()
		}
	}
}

func TestQuotaBlocksOneVhostAndLosesNothingInAKill(t *testing.T) {
	t.Parallel()
	sim.Needed(t)
	steps := mustParse(t, "for 7s; queue a; write a amqp; read a amqp; 0s+3s quota; 4s+1s kill n1")
	for _, nodes := range []int{1, 3} {
		if o := (history{1, nodes, steps}).run(t.Context()); o.rule != "" || !strings.Contains(o.log, "the publisher resumes: <nil>") {
			t.Error(o)
		}
	}
}

func TestFlowsLoseNothingWhileTheirVhostIsAtItsQuota(t *testing.T) {
	t.Parallel()
	sim.Needed(t)
	steps := mustParse(t, "for 9s; queue a; with a retain; write a amqp; write a amqp10; write a mqtt-qos2; write a kafka; read a amqp; "+
		"0s+800ms rush a; 1s+7s ration; 4s+1s kill n1")
	for _, nodes := range []int{1, 3} {
		if o := (history{1, nodes, steps}).run(t.Context()); o.rule != "" || !strings.Contains(o.log, "would exceed its limit max-storage-bytes") {
			t.Error(o)
		}
	}
}
