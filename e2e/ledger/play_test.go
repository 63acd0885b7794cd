package ledger

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/polylog-broker/polylog/e2e/harness"
)

const httpSecret = "only-for-this-test"

// storage says where a broker keeps its records.
type storage int

const (
	local  storage = iota
	tiered         // it moves every record to its bucket that it may
	direct         // a policy makes its queues direct
)

// padding makes a message large enough for a pack.
var padding = strings.Repeat(" ", 4<<10)

// body leaves some messages of direct queues small, so that stubs and records alternate.
func (g *stage) body(m int) []byte {
	if g.storage == direct && m%4 > 0 {
		return fmt.Append(nil, m, padding)
	}
	return fmt.Append(nil, m)
}

// stage is a broker on which one history is played.
type stage struct {
	ctx      context.Context // of the current step
	patience time.Duration
	broker   *harness.Broker
	storage  storage
	conn     *amqp.Connection
	subjects [subjects]*subject
	named    int // subjects so far; no name is used twice
	lines    []string

	bucket     string // "" for local storage
	trialPacks int    // that awaitPacking has written
}

// subject is a name that becomes a topic or a queue, until it is deleted.
type subject struct {
	*stage
	account
	name       string
	place      int
	exists     bool
	kind       *kind // nil until it is declared
	adopted    bool
	moved      bool
	bound      bool        // AMQP publishers use the application's exchange
	hasMarkers bool        // it has had a transaction
	output     string      // of the last command
	producer   *kgo.Client // of the open transaction
}

// play runs a history on a new broker, and then drains and deletes all that is left.
func play(ctx context.Context, history []step, patience time.Duration, where storage) (o outcome) {
	g := &stage{patience: patience, storage: where}
	env := []string{"POLYLOG_HTTP_SECRET=" + httpSecret}
	if where != local {
		bucket, err := os.MkdirTemp("", "polylog-bucket-")
		if err != nil {
			return outcome{err: err}
		}
		defer os.RemoveAll(bucket)
		defer func() { o.packs = len(harness.Packs(bucket)) - g.trialPacks }()
		g.bucket = bucket
		if where == direct {
			env = append(env, harness.EagerPacks(bucket)...)
		} else {
			env = append(env, harness.EagerTiers(bucket)...)
		}
	}
	b, err := harness.Launch(harness.Options{
		Env:  env,
		Args: []string{"--set", "group.heartbeat_interval=50ms"},
	})
	if err != nil {
		return outcome{err: err}
	}
	g.broker = b
	for place := range g.subjects {
		g.renew(place)
	}
	o.err = g.within(ctx, g.connect)
	if o.err == nil && where == direct {
		o.err = g.within(ctx, func() error { return g.setRemoteWrite("direct") })
	}
	for ; o.err == nil && o.steps < len(history); o.steps++ {
		st := history[o.steps]
		o.err = g.within(ctx, func() error { return st.do(g.subjects[st.subject], st) })
		if o.err == nil && where == tiered && st.n%2 == 0 {
			o.err = g.within(ctx, g.subjects[st.subject].awaitUploads)
		}
	}
	for _, s := range g.subjects {
		if o.err == nil {
			o.err = g.within(ctx, s.finish)
		}
	}
	if o.err == nil {
		o.err = g.within(ctx, g.checkNothingLeft)
	}
	for _, s := range g.subjects {
		s.closeProducer()
	}
	g.disconnect()
	o.lines, o.log = g.lines, b.Log()
	o.err = errors.Join(o.err, b.Close())
	return o
}

// stepLimit ends a step whose client hangs.
const stepLimit = 4 * patience

// within runs a step, and then compares the broker's counts with the accounts.
func (g *stage) within(ctx context.Context, do func() error) error {
	ctx, cancel := context.WithTimeout(ctx, stepLimit)
	defer cancel()
	g.ctx = ctx
	before, err := len(g.lines), do()
	for _, s := range g.subjects {
		if err == nil && len(g.lines) > before {
			err = s.check()
		}
	}
	return err
}

// await repeats a check until it passes, and returns its last error if it never does.
func (g *stage) await(check func() error) (err error) {
	_ = harness.Await(g.patience, "", func() error {
		err = check()
		return err
	})
	return err
}

func (g *stage) renew(place int) {
	g.named++
	g.subjects[place] = &subject{stage: g, account: newAccount(), name: fmt.Sprint("q", g.named), place: place}
}

// forget ends the account of a topic that is gone.
func (s *subject) forget() {
	s.closeProducer()
	s.renew(s.place)
}

func (s *subject) say(format string, args ...any) {
	s.lines = append(s.lines, s.name+": "+fmt.Sprintf(format, args...))
}

// answered adds the broker's answer to the last line.
func (g *stage) answered(answer any) { g.lines[len(g.lines)-1] += fmt.Sprint(" -> ", answer) }

// command runs polylog, and reports whether the broker did what it was asked.
func (s *subject) command(args ...string) (done bool, err error) {
	s.say("polylog %s", strings.Join(args, " "))
	out, status, err := harness.Command{Args: append(args, "-http", s.broker.HTTP, "-secret", httpSecret)}.Run(s.ctx)
	s.output = strings.TrimSpace(out)
	switch {
	case err != nil:
		return false, err
	case status == 1:
		s.answered(s.output)
		return false, nil
	case status != 0:
		return false, fmt.Errorf("exit status %d: %s", status, out)
	}
	return true, s.broker.Settle()
}

// mustCommand is command where the broker has no reason to refuse.
func (s *subject) mustCommand(args ...string) error {
	done, err := s.command(args...)
	if err == nil && !done {
		return faultf("polylog %s was refused", args[0])
	}
	return err
}

// check applies the length limit to the account, and compares the queue's count with it.
func (s *subject) check() error {
	if err := s.broker.Settle(); err != nil || s.kind == nil || s.moved || len(s.open) > 0 {
		return err
	}
	if s.kind.limit > 0 {
		s.announceLoss(s.waiting() - s.kind.limit)
	}
	return s.await(func() error {
		n, err := s.count()
		if err == nil && n != s.waiting() {
			return faultf("%s counts %d messages; it owes %v, of which %d were announced as gone", s.name, n, s.owed.sorted(), s.lost)
		}
		return err
	})
}

// restart ends all nodes in some way, and starts them again.
func (g *stage) restart(how string, end func() error) error {
	g.lines = append(g.lines, how)
	if err := g.awaitDurable(); err != nil {
		return err
	}
	if err := end(); err != nil {
		return err
	}
	g.disconnect()
	if err := g.broker.Start(); err != nil {
		return err
	}
	if err := g.connect(); err != nil {
		return err
	}
	for _, s := range g.subjects {
		if err := s.checkSurvival(); err != nil {
			return err
		}
	}
	return nil
}

// checkSurvival lets only a queue go that its own application declared as transient and still uses.
func (s *subject) checkSurvival() error {
	if s.kind == nil {
		return nil
	}
	if s.kind.transient && !s.adopted && !s.moved && !s.bound && len(s.unread) == 0 {
		_, err := s.deleteQueue(false, false) // a cluster may not have removed it yet
		s.forget()
		return err
	}
	_, err := s.count()
	if hasCode(err, amqp.NotFound) {
		return faultf("%s is gone after the restart, with %v", s.name, s.owed.sorted())
	}
	return err
}

// finish makes every reader get what it is owed, and deletes the queue.
func (s *subject) finish() error {
	if !s.exists {
		return nil
	}
	for _, do := range []func(*subject, step) error{
		(*subject).commit, (*subject).moveBack, declared((*subject).get), (*subject).readAll,
	} {
		if err := do(s, step{kind: &kinds[0], n: s.last + 1}); err != nil {
			return err
		}
		if err := s.check(); err != nil {
			return err
		}
	}
	return s.delete(step{})
}
