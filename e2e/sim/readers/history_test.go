package readers

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/polylog-broker/polylog/e2e/harness"
	"github.com/polylog-broker/polylog/e2e/internal/admin"
	"github.com/polylog-broker/polylog/e2e/internal/client"
	"github.com/polylog-broker/polylog/e2e/sim"
	"github.com/polylog-broker/polylog/e2e/sim/polylog"
	"github.com/polylog-broker/polylog/logstore/seed"
)

func TestMain(m *testing.M) { polylog.Main(m) }

const (
	window = 40 * time.Second
	steps  = 50
)

// automatic stands for a queue without an ack policy.
const automatic = "auto"

// message is published to both twins of a queue.
type message struct {
	queue     int
	published time.Time
}

// reader is a client that runs once for each policy.
type reader struct {
	kind
	running  []connection // by policy; nil while it is stopped
	received [2][]string  // since its start or its last commit
	// since says for each queue when the reader became one of its readers.
	since map[int]time.Time
	// passed says for each message when the reader first committed it.
	passed map[string]time.Time
	// fetched says for each queue when the reader last began to fetch from it.
	fetched map[int]time.Time
}

type history struct {
	*testing.T
	policies [2]string // of the twin queues; the first is the reference
	random   *rand.Rand
	cluster  *harness.Cluster
	readers  []*reader
	messages map[string]message
	compared int
}

func TestUntilReadGivesReadersWhatRetainDoes(t *testing.T) { compareWithRetain(t, "until-read") }

func TestTheDefaultPolicyGivesReadersWhatRetainDoes(t *testing.T) { compareWithRetain(t, automatic) }

func compareWithRetain(t *testing.T, policy string) {
	t.Parallel()
	for nodes, histories := range map[int]int{1: 4, 3: 1} {
		for _, s := range seed.Draw(histories) {
			t.Run(fmt.Sprintf("%d/%d", nodes, s), func(t *testing.T) {
				t.Parallel()
				sim.Only(t, s)
				startHistory(t, policy, nodes, s).play()
			})
		}
	}
}

func startHistory(t *testing.T, policy string, nodes int, s uint64) *history {
	c := harness.StartCluster(t, harness.ClusterOptions{Nodes: nodes, Idle: true, Env: []string{admin.SecretEnv}, Args: []string{
		"--set", "group.initial_delay=0s", "--set", "group.discovery_time=0s", "--set", "group.replay_window=" + window.String(),
	}})
	c.Nodes[0].Single(nodes == 1)
	h := &history{T: t, random: rand.New(rand.NewPCG(s, 0)), cluster: c, messages: map[string]message{}}
	h.policies = [2]string{"retain", policy}
	h.startNodes()
	for queue := range 2 {
		h.declare(queue)
	}
	for _, i := range h.random.Perm(len(kinds))[:3] { // with more, one would always hold the records
		h.readers = append(h.readers, &reader{
			kind: kinds[i], since: map[int]time.Time{}, passed: map[string]time.Time{}, fetched: map[int]time.Time{},
		})
	}
	return h
}

func (h *history) play() {
	for range steps {
		r := h.readers[h.random.IntN(len(h.readers))]
		switch n := h.random.IntN(20); {
		case n < 4:
			h.publish(h.random.IntN(2))
		case n < 7:
			h.read(r)
		case n < 10:
			h.read(r)
			h.commit(r)
		case n < 13:
			h.stop(r)
		case n < 15:
			h.rewind(r)
		case n < 18:
			h.wait([]time.Duration{window / 4, window * 5 / 4}[h.random.IntN(2)])
		case n < 19:
			h.stopAll()
			h.declare(h.random.IntN(2))
		default:
			h.restartLeader()
		}
	}
	h.stopAll()
	h.publish(0)
	h.publish(1)
	for _, r := range h.readers {
		h.read(r)
		h.commit(r)
	}
	h.stopAll()
	h.wait(window * 5 / 4)
	for _, queue := range queuesOf(h.policies[1]) {
		if left := client.FetchAll(h, h.node(), queue); len(left) > 0 {
			h.Errorf("%s still has %d records that every reader has passed", queue, len(left))
		}
	}
	if h.compared == 0 {
		h.Error("no reader has received a message")
	}
}

func (h *history) node() *harness.Broker { return h.cluster.Nodes[h.random.IntN(len(h.cluster.Nodes))] }

func (h *history) wait(d time.Duration) {
	h.Logf("%v pass", d)
	time.Sleep(d)
}

func (h *history) startNodes() {
	client.Must(h, h.cluster.Start())
	if len(h.cluster.Nodes) > 1 {
		client.Must(h, admin.AwaitSettled(h.cluster))
	}
}

// restartLeader stops the readers first, because the twins would fail over at different moments.
func (h *history) restartLeader() {
	h.stopAll()
	leader := h.cluster.Nodes[0]
	if len(h.cluster.Nodes) > 1 {
		leader = admin.Leader(h, h.cluster)
	}
	h.Logf("%s is killed", leader.Name)
	client.Must(h, leader.Kill())
	time.Sleep(window / 2)
	h.startNodes()
}

// declare deletes the twins of a queue if they exist, and creates them.
func (h *history) declare(queue int) {
	h.Logf("queue %d is declared", queue)
	conn := client.DialAMQP(h, h.node())
	ch := client.OpenChannel(h, conn)
	for _, policy := range h.policies {
		_, err := ch.QueueDelete(queuesOf(policy)[queue], false, false, false)
		client.Must(h, err)
		arguments := amqp.Table{"x-ack-policy": policy}
		if policy == automatic {
			arguments = nil
		}
		client.Declare(h, ch, queuesOf(policy)[queue], arguments)
	}
	client.Must(h, conn.Close())
	for _, r := range h.readers {
		delete(r.fetched, queue)
		if !r.keepsNames {
			delete(r.since, queue)
		}
	}
	time.Sleep(time.Second) // the other nodes learn of it
}

// publish sends a message to both twins, and a worker acknowledges it.
func (h *history) publish(queue int) {
	body := fmt.Sprint("m", len(h.messages))
	h.Logf("%s is published to queue %d", body, queue)
	h.messages[body] = message{queue, time.Now()}
	conn := client.DialAMQP(h, h.node())
	ch := client.OpenChannel(h, conn)
	for _, policy := range h.policies {
		client.PublishConfirmed(h, conn, queuesOf(policy)[queue], body)
		client.Must(h, client.Get(h, ch, queuesOf(policy)[queue]).Ack(false))
	}
	client.Must(h, conn.Close())
}

// read starts a reader if necessary, and compares what it receives. It reports whether the reader
// has missed a message that was no longer promised to it.
func (h *history) read(r *reader) (hasMissed bool) {
	if r.running == nil {
		node := h.node()
		for _, policy := range h.policies {
			r.running = append(r.running, r.connect(h.T, node, policy, r.name+"-"+policy))
		}
	}
	began := time.Now()
	var both sync.WaitGroup
	for i, c := range r.running {
		both.Go(func() { r.received[i] = append(r.received[i], c.poll()...) })
	}
	both.Wait()
	h.Logf("%s has received %v", r.name, r.received)
	for _, body := range r.received[1] {
		if !slices.Contains(r.received[0], body) {
			h.Fatalf("%s got %s only with %s", r.name, body, h.policies[1])
		}
	}
	for _, body := range r.received[0] {
		if h.compared++; slices.Contains(r.received[1], body) {
			continue
		}
		if hasMissed = true; r.isPromised(body, h.messages[body]) && h.wasKept(r, h.messages[body]) {
			h.Fatalf("%s has missed %s", r.name, body)
		}
	}
	r.fetched[0], r.fetched[1] = began, began
	if !r.isReaderAtCommit {
		r.becomeReader(0)
		r.becomeReader(1)
	}
	if r.running[0].commit == nil {
		h.notePassed(r, began)
		h.stop(r) // it would go on acknowledging messages between two steps
	}
	return hasMissed
}

func (r *reader) becomeReader(queue int) {
	if r.since[queue].IsZero() {
		r.since[queue] = time.Now()
	}
}

// isPromised reports whether the manual says that the reader can still get a message.
func (r *reader) isPromised(body string, m message) bool {
	if passed, ok := r.passed[body]; ok {
		return time.Since(passed) < window && r.hasHeld(m)
	}
	return time.Since(m.published) < window || r.hasHeld(m)
}

// wasKept reports whether the queue had to keep a message for the reader when it was acknowledged.
// Without an ack policy it need not, unless the reader had a stored position or a recent fetch.
func (h *history) wasKept(r *reader, m message) bool {
	if since, isReader := r.since[m.queue]; h.policies[1] != automatic || isReader && since.Before(m.published) {
		return true
	}
	fetched := r.fetched[m.queue]
	return fetched.Before(m.published) && time.Since(fetched) < window
}

// hasHeld reports whether the reader became one while the message was certain to exist.
func (r *reader) hasHeld(m message) bool {
	since, isReader := r.since[m.queue]
	return isReader && since.Sub(m.published) < window
}

func (h *history) commit(r *reader) {
	if r.running == nil {
		return
	}
	h.Logf("%s commits", r.name)
	began := time.Now()
	for _, c := range r.running {
		client.Must(h, c.commit())
	}
	for _, body := range r.received[1] {
		r.becomeReader(h.messages[body].queue)
	}
	h.notePassed(r, began)
}

func (h *history) notePassed(r *reader, at time.Time) {
	for _, body := range r.received[0] {
		if r.passed[body].IsZero() {
			r.passed[body] = at
		}
	}
	if !slices.Equal(slices.Sorted(slices.Values(r.received[0])), slices.Sorted(slices.Values(r.received[1]))) {
		h.stop(r) // the twins have different positions, so they would seek to different offsets
	}
	r.received = [2][]string{}
}

// rewind commits early, and seeks back after a pause, as a consumer does that retries a record.
func (h *history) rewind(r *reader) {
	h.read(r)
	h.commit(r)
	if r.running == nil || r.running[0].rewind == nil {
		return
	}
	h.wait([]time.Duration{window / 4, window * 5 / 4}[h.random.IntN(2)])
	h.Logf("%s seeks back", r.name)
	if r.running[0].rewind() && r.running[1].rewind() && h.read(r) {
		admin.AwaitAPI(h.T, h.node(), "overview", `"kind":"read-too-late"`)
	}
}

func (h *history) stop(r *reader) {
	for i, c := range r.running {
		h.Logf("%s stops with %s", r.name, h.policies[i])
		c.close()
	}
	r.running, r.received = nil, [2][]string{}
}

func (h *history) stopAll() {
	for _, r := range h.readers {
		h.stop(r)
	}
}
