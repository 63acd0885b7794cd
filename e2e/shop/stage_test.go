package shop

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/polylog-broker/polylog/e2e/harness"
	"github.com/polylog-broker/polylog/logstore/seed"
)

const (
	secret = "only-for-this-shop"
	// limit bounds each wait. It is long because the machine may be busy.
	limit = 2 * time.Minute
)

// stage is the broker of a test, and the operator who runs commands against it.
type stage struct {
	t      *testing.T
	nodes  []*harness.Broker
	config string // the path of the nodes' configuration file
	random *rand.Rand
	kills  bool
	killed int

	orders, readings Flow
	stopOrders       func()
	tallies          map[string]*Tally // by service
}

func newStage(t *testing.T, nodes int, kills bool) *stage {
	s := &stage{
		t: t, config: filepath.Join(t.TempDir(), "polylog.yaml"), random: seed.Rand(t), kills: kills,
		stopOrders: func() {}, tallies: map[string]*Tally{},
	}
	s.configure(`{filter: "+/telemetry", topic: telemetry, key: 1}`)
	args := []string{"--config", s.config, "--set", "group.initial_delay=0s", "--set", "http.secret=" + secret}
	if nodes == 1 {
		s.nodes = harness.Start(t, harness.Options{Alone: true, Args: args}).All()
	} else {
		s.nodes = harness.StartCluster(t, harness.ClusterOptions{Nodes: nodes, Args: args}).Nodes
	}
	return s
}

func (s *stage) configure(rules string) {
	s.must(os.WriteFile(s.config, []byte("mqtt: {rules: ["+rules+"]}\n"), 0o600))
}

func (s *stage) must(err error) {
	s.t.Helper()
	if err != nil {
		s.t.Fatal(err)
	}
}

func (s *stage) await(what string, condition func() error) {
	s.t.Helper()
	s.must(harness.Await(limit, what, condition))
}

// awaitMore waits until a count of messages has grown by ten rounds.
func (s *stage) awaitMore(what string, count func() int64) {
	s.t.Helper()
	want := count() + 10*Customers
	s.await(what+" to go on", func() error { return atLeast(count(), want) })
}

// addresses lists the nodes' addresses, beginning with another node for each first.
func (s *stage) addresses(first int, of func(*harness.Broker) string) (all Nodes) {
	for i := range s.nodes {
		all = append(all, of(s.nodes[(first+i)%len(s.nodes)]))
	}
	return all
}

func (s *stage) amqp(first int) Nodes {
	return s.addresses(first, func(b *harness.Broker) string { return b.AMQP })
}

func (s *stage) mqtt(first int) Nodes {
	return s.addresses(first, func(b *harness.Broker) string { return b.MQTT })
}

func (s *stage) kafka() Nodes {
	return s.addresses(0, func(b *harness.Broker) string { return b.Kafka })
}

func (s *stage) tally(service string) *Tally {
	s.tallies[service] = &Tally{}
	return s.tallies[service]
}

// started makes a client stop with the test at the latest.
func (s *stage) started(stop func(), err error) func() {
	s.t.Helper()
	s.must(err)
	s.t.Cleanup(stop)
	return stop
}

func (s *stage) member(group, topic string, t *Tally, opts ...kgo.Opt) (stop func()) {
	if s.kills { // a member whose leave is lost holds up the move until its session ends
		opts = append(opts, kgo.SessionTimeout(6*time.Second), kgo.HeartbeatInterval(time.Second), kgo.RebalanceTimeout(10*time.Second))
	}
	return s.started(StartMember(s.kafka(), group, topic, t, opts...))
}

func (s *stage) send(f *Flow) func(Sender, error) (stop func()) {
	return func(by Sender, err error) func() {
		s.must(err)
		return s.started(f.Start(by), nil)
	}
}

// sendOrders replaces the sender of the orders.
func (s *stage) sendOrders(by Sender, err error) {
	s.stopOrders()
	s.stopOrders = s.send(&s.orders)(by, err)
}

// goOn lets some orders pass, and may kill a node meanwhile.
func (s *stage) goOn() {
	s.t.Helper()
	if s.kills && s.random.IntN(2) == 0 {
		s.kill(s.anyNode())
	}
	s.awaitMore("the orders", func() int64 { return Customers * s.orders.Rounds() })
}

func (s *stage) anyNode() *harness.Broker { return s.nodes[s.random.IntN(len(s.nodes))] }

func (s *stage) kill(node *harness.Broker) {
	s.killed++
	s.must(node.Kill())
	if len(s.nodes) > 1 && s.random.IntN(2) == 0 {
		s.awaitMore("the other nodes", func() int64 { return Customers * s.orders.Rounds() })
	}
	s.must(node.Start())
}

func (s *stage) moreMoves() int {
	if seed.Soaking() {
		return 6
	}
	return 1
}

// polylog runs a command on any node until it succeeds. With kills, the first try of a move meets a
// kill at a random moment. done is what a repeated command says if the first had its effect.
func (s *stage) polylog(line string, done ...string) {
	s.t.Helper()
	tries := 0
	s.await("polylog "+line, func() error {
		node := s.anyNode()
		ctx, kill := context.WithCancel(s.t.Context())
		defer kill()
		var out string
		var status int
		ended := make(chan error, 1)
		go func() {
			var err error
			out, status, err = harness.Command{Args: append(strings.Fields(line), "-http", node.HTTP, "-secret", secret)}.Run(ctx)
			ended <- err
		}()
		if tries++; s.kills && tries == 1 && strings.HasPrefix(line, "move") {
			s.interrupt(kill, node)
		}
		if err := <-ended; ctx.Err() == nil { // a kill may come before the start
			s.must(err)
		} else if err != nil {
			return err
		}
		if status == 0 || tries > 1 && slices.ContainsFunc(done, func(w string) bool { return strings.Contains(out, w) }) {
			return nil
		}
		if !s.kills && !strings.HasPrefix(line, "topic show") {
			s.t.Fatalf("polylog %s: status %d: %s", line, status, out)
		}
		s.t.Logf("polylog %s: status %d: %s", line, status, out)
		return errors.New(out)
	})
}

// interrupt kills the command, its node or any node, about when the node works on the command.
func (s *stage) interrupt(killCommand func(), node *harness.Broker) {
	calls := func() int { return strings.Count(node.Log(), "/queue/move") }
	before := calls()
	_ = harness.Await(time.Second, "the call", func() error { return atLeast(int64(calls()), int64(before+1)) })
	pause(s.t.Context(), time.Duration(s.random.Int64N(int64(10*time.Millisecond))))
	switch s.random.IntN(4) {
	case 0:
		killCommand()
	case 1:
		s.kill(s.anyNode())
	default:
		s.kill(node)
	}
}

// expectAll waits until a service has handled all rounds of a flow that are confirmed by now.
func (s *stage) expectAll(t *Tally, f *Flow, from int64) {
	s.t.Helper()
	to := f.Rounds()
	if to <= from {
		s.t.Fatalf("no round was sent after round %d", from)
	}
	before := t.Counts()
	s.await("all messages to be handled", func() error {
		if err := t.Missing(from, to); err != nil { // the counts tell a slow service from a stalled one
			return fmt.Errorf("%w; the counts went from %+v to %+v, and %d rounds are sent", err, before, t.Counts(), f.Rounds())
		}
		return nil
	})
}

func (s *stage) judge() {
	report := fmt.Sprintf("%d rounds of orders, %d kills", s.orders.Rounds(), s.killed)
	for service, t := range s.tallies {
		c := t.Counts()
		report += fmt.Sprintf("\n%s: %+v", service, c)
		if c.Wrong > 0 || !s.kills && c.Twice+c.OutOfOrder > 0 {
			s.t.Errorf("%s: %+v", service, c)
		}
	}
	s.t.Log(report)
}
