package e2e

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/kversion"

	"github.com/polylog-broker/polylog/e2e/harness"
	"github.com/polylog-broker/polylog/e2e/internal/admin"
	"github.com/polylog-broker/polylog/e2e/internal/client"
)

// Each feature works alone; this table says what happens where two meet. A row is a state of a
// queue that has got the messages a, b and c (features_states_test.go), and a column is an
// operation.
//
// A cell is the operation's answer, a colon, and what the queue's consumers get in the end: after
// the message d was sent, the state was ended, and the queue was moved back from its group. "no" is
// a refusal, and "gone" says that the queue does not exist. A word in brackets is a key of
// cannotMeet. A new feature adds its row or column.
const featureTable = `
state       declare adopt      count  delete if-empty if-unused expires purge   limit   ack-policy partition priority  move    move-back delete-group expire-group reset-group restart kill    cutover
plain       3:abcd  3:abcd     3:abcd 3:gone 0:gone   3:gone    ok:gone 3:d     ok:cd   a:bcd      ok:abcd   e:abcd    ok:abcd no:abcd   none:abcd    none:abcd    ok:abcd     ok:abcd ok:abcd ok:d
at-quota    3:abcd  3:abcd     3:abcd 3:gone 0:gone   3:gone    ok:gone 3:d     ok:cd   a:bcd      ok:abcd   (blocked) ok:abcd no:abcd   none:abcd    none:abcd    ok:abcd     ok:abcd ok:abcd ok:d
adopted     3:abcd  3:abcd     3:abcd 3:gone 0:gone   3:gone    ok:gone 3:d     ok:cd   a:bcd      ok:abcd   e:abcd    ok:abcd no:abcd   none:abcd    none:abcd    ok:abcd     ok:abcd ok:abcd ok:d
sorted      3:abcd  3:abcd     3:abcd 3:gone no:d     3:gone    ok:gone 3:d     ok:bd   c:abd      no:abcd   c:abde    no:abcd no:abcd   none:abcd    none:abcd    ok:abcd     ok:abcd ok:abcd ok:d
transient   3:abcd  3:abcd     3:abcd 3:gone 0:gone   3:gone    ok:gone 3:d     ok:cd   a:bcd      ok:abcd   (classic) ok:abcd no:abcd   none:abcd    none:abcd    ok:abcd     ok:gone ok:gone ok:d
auto-delete 3:abcd  no:abcd    3:abcd 3:gone 0:gone   3:gone    ok:gone 3:d     ok:cd   a:bcd      ok:abcd   (classic) no:abcd no:abcd   none:abcd    none:abcd    ok:abcd     ok:abcd ok:abcd no:d
exclusive   3:abcd  no:abcd    3:abcd 3:gone 0:gone   3:gone    ok:gone 3:d     ok:cd   no:abcd    no:abcd   (classic) no:abcd no:abcd   none:abcd    none:abcd    ok:abcd     ok:gone ok:gone no:d
priorities  3:abcd  3:abcd     3:abcd 3:gone 0:gone   3:gone    ok:gone 3:d     ok:cd   a:bcd      no:abcd   a:bcde    no:abcd no:abcd   none:abcd    none:abcd    ok:abcd     ok:abcd ok:abcd ok:d
quorum      3:abcd  3:abcd     3:abcd 3:gone 0:gone   3:gone    ok:gone 3:d     ok:cd   a:bcd      ok:abcd   e:abcd    ok:abcd no:abcd   none:abcd    none:abcd    ok:abcd     ok:abcd ok:abcd ok:d
spread      3:abcd  (declared) 3:abcd 3:gone 0:gone   3:gone    ok:gone 3:d     ok:cd   a:bcd      ok:abcd   (traded)  ok:abcd no:abcd   none:abcd    none:abcd    ok:abcd     ok:abcd ok:abcd ok:d
grown       3:abcd  (declared) 3:abcd 3:gone 0:gone   3:gone    ok:gone 3:d     ok:ad   a:bcd      no:abcd   e:abcd    no:abcd no:abcd   none:abcd    none:abcd    ok:abcd     ok:abcd ok:abcd ok:d
until-read  3:abcd  3:abcd     3:abcd 3:gone no:d     no:abcd   ok:abcd 3:d     ok:cd   a:bcd      ok:abcd   e:abcd    ok:abcd no:abcd   ok:abcd      ok:abcd      ok:abcd     ok:abcd ok:abcd ok:d
paused      3:abcd  3:abcd     3:abcd 3:gone no:abcd  3:gone    ok:gone 3:d     ok:cd   -:abcd     ok:abcd   -:abcde   ok:abcd no:abcd   none:abcd    none:abcd    ok:abcd     ok:abcd ok:abcd no:abcd
moved       3:abcd  no:abcd    3:abcd 3:gone no:abcd  no:abcd   ok:abcd no:abcd ok:cd   -:abcd     ok:abcd   -:abcde   ok:abcd ok:abcd   no:abcd      no:abcd      ok:d        ok:abcd ok:abcd no:abcd
cut-over    0:abcd  (queue)    0:abcd 0:gone 0:gone   no:abcd   ok:abcd 0:abcd  ok:abcd -:abcd     ok:abcd   e:abcd    no:abcd ok:abcd   no:abcd      no:abcd      ok:d        ok:abcd ok:abcd no:abcd
taken-over  3:abcd  3:abcd     3:abcd 3:gone 0:gone   no:abcd   ok:abcd 3:d     ok:cd   a:bcd      ok:abcd   e:abcd    ok:abcd no:abcd   ok:abcd      ok:abcd      ok:abcd     ok:abcd ok:abcd ok:d
shared      3:abcd  3:abcd     3:abcd 3:gone 0:gone   no:abcd   ok:abcd 3:d     ok:cd   a:bcd      ok:abcd   e:abcd    ok:abcd no:abcd   none:abcd    none:abcd    ok:abcd     ok:abcd ok:abcd no:d
failing     3:abcd  3:abcd     3:abcd 3:gone 0:gone   no:abcd   ok:abcd 3:d     ok:cd   a:bcd      ok:abcd   e:abcd    ok:abcd no:abcd   none:abcd    none:abcd    ok:abcd     ok:abcd ok:abcd no:d
letter-box  3:abcd  3:abcd     3:abcd 3:gone 0:gone   3:gone    ok:gone 3:d     ok:cd   a:bcd      ok:abcd   (classic) ok:abcd no:abcd   none:abcd    none:abcd    ok:abcd     ok:abcd ok:abcd ok:d
worked      3:abcd  3:abcd     3:abcd 3:gone 0:gone   3:gone    ok:abcd 3:d     ok:cd   a:bcd      ok:abcd   e:abcd    no:abcd no:abcd   ok:abcd      (share)      no:abcd     ok:abcd ok:abcd no:d
requeued    3:abcd  (declared) 3:abcd 3:gone no:d     no:abcd   ok:abcd 3:d     ok:cd   a:bcd      ok:abcd   e:abcd    ok:abcd no:abcd   none:abcd    none:abcd    ok:abcd     ok:abcd ok:abcd no:d
open-record 1:abcd  1:abcd     1:abcd 2:gone no:bcd   2:gone    ok:gone no:abcd ok:cd   a:bcd      ok:abcd   e:abcd    ok:abcd no:abcd   none:abcd    none:abcd    ok:abcd     ok:abcd ok:abcd ok:bcd
open-offset 3:bcd   no:bcd     3:bcd  3:gone no:bcd   no:bcd    ok:bcd  no:bcd  ok:cd   -:bcd      ok:bcd    -:bcde    ok:bcd  no:bcd    no:bcd       no:bcd       ok:bcd      ok:bcd  ok:bcd  no:bcd
markers     3:abcd  3:abcd     3:abcd 3:gone 0:gone   3:gone    ok:gone 3:d     ok:cd   a:bcd      ok:abcd   e:abcd    ok:abcd no:abcd   none:abcd    none:abcd    ok:abcd     ok:abcd ok:abcd ok:d
retrying    2:bcd   (declared) 2:bcd  3:gone no:d     3:gone    ok:gone 3:d     ok:cd   b:cd       ok:bcd    e:bcd     no:bcd  no:bcd    none:bcd     none:bcd     ok:bcd      ok:bcd  ok:bcd  ok:d
redriven    3:abcd  (declared) 3:abcd 3:gone 0:gone   3:gone    ok:abcd 3:d     ok:cd   a:bcd      ok:abcd   e:abcd    ok:abcd no:abcd   none:abcd    none:abcd    ok:abcd     ok:abcd ok:abcd ok:d
routed      3:abcd  3:abcd     3:abcd 3:gone 0:gone   3:gone    ok:gone 3:d     ok:cd   a:bcd      ok:abcd   e:abcd    ok:abcd no:abcd   none:abcd    none:abcd    ok:abcd     ok:abcd ok:abcd ok:d
linked      3:abcd  3:abcd     3:abcd 3:gone 0:gone   3:gone    ok:gone 3:d     ok:cd   a:bcd      ok:abcd   e:abcd    ok:abcd no:abcd   none:abcd    none:abcd    ok:abcd     ok:abcd ok:abcd ok:d
captured    3:abcd  3:abcd     3:abcd 3:gone 0:gone   3:gone    ok:gone 3:d     ok:cd   a:bcd      ok:abcd   e:abcd    ok:abcd no:abcd   none:abcd    none:abcd    ok:abcd     ok:abcd ok:abcd ok:d
schema      3:abcd  (declared) 3:abcd 3:gone 0:gone   3:gone    ok:gone 3:d     ok:cd   a:bcd      ok:abcd   e:abcd    ok:abcd no:abcd   none:abcd    none:abcd    ok:abcd     ok:abcd ok:abcd ok:d
mqtt-level  3:abcd  3:abcd     3:abcd 3:gone 0:gone   3:gone    ok:gone 3:d     ok:cd   a:bcd      ok:abcd   e:abcd    ok:abcd no:abcd   none:abcd    none:abcd    ok:abcd     ok:abcd ok:abcd ok:d
jms         3:abcd  3:abcd     3:abcd 3:gone 0:gone   3:gone    ok:gone 3:d     ok:cd   a:bcd      ok:abcd   (classic) ok:abcd no:abcd   none:abcd    none:abcd    ok:abcd     ok:abcd ok:abcd ok:d
stomp       3:abcd  3:abcd     3:abcd 3:gone 0:gone   3:gone    ok:gone 3:d     ok:cd   a:bcd      ok:abcd   (classic) ok:abcd no:abcd   none:abcd    none:abcd    ok:abcd     ok:abcd ok:abcd ok:d
claimed     2:abcd  2:abcd     2:abcd 2:gone 0:gone   no:abcd   ok:abcd 2:ad    ok:cd   b:acd      ok:abcd   e:abcd    no:abcd no:abcd   none:abcd    none:abcd    ok:abcd     ok:abcd ok:abcd ok:ad
remote      3:abcd  3:abcd     3:abcd 3:gone 0:gone   3:gone    ok:gone 3:d     ok:cd   a:bcd      ok:abcd   e:abcd    ok:abcd no:abcd   none:abcd    none:abcd    ok:abcd     ok:abcd ok:abcd ok:d
direct      3:abcd  3:abcd     3:abcd 3:gone 0:gone   3:gone    ok:gone 3:d     ok:cd   a:bcd      ok:abcd   e:abcd    ok:abcd no:abcd   none:abcd    none:abcd    ok:abcd     ok:abcd ok:abcd ok:d
given-up    3:abcd  3:abcd     3:abcd 3:gone 0:gone   3:gone    ok:gone 3:d     ok:cd   a:bcd      ok:abcd   e:abcd    ok:abcd no:abcd   none:abcd    none:abcd    ok:abcd     ok:abcd ok:abcd ok:d
importing   3:abcd  (explicit) 3:abcd 3:d    0:d      no:abcd   ok:abcd 3:d     ok:abcd a-no:bcd   ok:abcd   (closed)  no:abcd no:abcd   none:abcd    none:abcd    ok:abcd     ok:abcd ok:abcd no:d
crossing    3:abcd  (explicit) 3:abcd 3:gone 0:gone   3:gone    ok:gone 3:d     ok:cd   a:bcd      ok:abcd   e:abcd    ok:abcd no:abcd   none:abcd    none:abcd    ok:abcd     ok:abcd ok:abcd ok:d
way-back    3:abcd  (explicit) 3:abcd 3:d    0:d      no:abcd   ok:abcd 3:d     ok:abcd a:bcd      ok:abcd   (classic) ok:abcd no:abcd   none:abcd    none:abcd    ok:abcd     ok:abcd ok:abcd no:d
`

// cannotMeet says why a pair cannot occur.
var cannotMeet = map[string]string{
	"(declared)": "the state needs an argument of a declaration, which ends the time for an adoption",
	"(explicit)": "an import makes its topic explicit, so a declaration does what it does in the column declare",
	"(queue)":    "only a declared queue can be cut over",
	"(classic)":  "only a quorum queue gains a priority, and it cannot be in this state",
	"(share)":    "a share group has no offsets that expire",
	"(traded)":   "the queue has given up its priorities, and its partitions have no order among them",
	"(blocked)":  "a vhost at its storage quota accepts no message",
	"(closed)":   "an import takes no queue, and its topic takes no other messages",
}

// meeting is one cell of the table while it runs.
type meeting struct {
	t     *testing.T
	b     *harness.Broker
	conn  *amqp.Connection
	queue string // also the name of its group, its exchange and its policy

	bucket        string // "" without tiered storage
	operation     string
	groupTopic    string // which the group reads, if that is not the queue
	beforeReading func() // waits for the end of a state that hides messages for a moment

	declare func(*amqp.Channel) (amqp.Queue, error) // as its application does
	send    func(body string)
	end     func() // ends the state
}

var featureOperations = map[string]func(*meeting) string{
	"declare": (*meeting).declareAndCount,
	"adopt": func(m *meeting) string { // the state has begun in an implicit topic; "stays" if it is one still
		answer := m.declareAndCount()
		must(m.t, m.b.Settle())
		if shown, _ := admin.RunAtNode(m.t.Context(), m.b, "topic show "+m.queue); answer != "no" && strings.Contains(shown, "implicit topic") {
			return "stays"
		}
		return answer
	},
	"count": func(m *meeting) string {
		m.beforeReading()
		return fmt.Sprint(client.Ready(m.t, m.channel(), m.queue))
	},
	"priority": func(m *meeting) string { // e has a new, highest priority; the answer is the next message
		ch := m.channel()
		must(m.t, ch.Tx())
		must(m.t, ch.Publish("", m.queue, false, false, amqp.Publishing{DeliveryMode: amqp.Persistent, Priority: 20, Body: []byte("e")}))
		must(m.t, ch.TxCommit())
		return m.take(1)
	},
	"expire-group": (*meeting).expireGroup,
	"delete":       func(m *meeting) string { return m.answer(m.channel().QueueDelete(m.queue, false, false, false)) },
	"if-empty": func(m *meeting) string { // after the consumers have taken all that they can
		m.take(10)
		return m.answer(m.channel().QueueDelete(m.queue, false, true, false))
	},
	"if-unused": func(m *meeting) string { return m.answer(m.channel().QueueDelete(m.queue, true, false, false)) },
	"purge":     func(m *meeting) string { return m.answer(m.channel().QueuePurge(m.queue, false)) },
	"limit": func(m *meeting) string {
		admin.LoginSays(m.t, m.b, m.expand("policy set Q ^Q$ max-length=2"), 0)
		return "ok"
	},
	"expires": func(m *meeting) string { // once two idle queues have expired in turn, this one was due too
		admin.LoginSays(m.t, m.b, m.expand("policy set Q ^Q(-idle)?$ expires=1"), 0)
		for range 2 {
			client.Declare(m.t, m.channel(), m.queue+"-idle", nil)
			must(m.t, m.b.Settle())
			await(m.t, "an idle queue to expire", func() error { return admin.CheckCommand(m.t, m.b, m.expand("topic show Q-idle"), 1) })
		}
		admin.LoginSays(m.t, m.b, m.expand("policy clear Q"), 0)
		return "ok"
	},
	"ack-policy": func(m *meeting) string { // the answer is the message that is taken under retain, then back to delete
		if m.run("topic set Q ack.policy=retain") == "no" {
			return "no"
		}
		taken := m.take(1)
		if m.run("topic set Q ack.policy=delete") == "no" {
			return taken + "-no"
		}
		return taken
	},
	"partition":   func(m *meeting) string { return m.run("topic set Q -partitions 4") },
	"move":        func(m *meeting) string { return m.move("-to-group") },
	"cutover":     (*meeting).cutOver,
	"move-back":   func(m *meeting) string { return m.move("-from-group") },
	"reset-group": func(m *meeting) string { return m.run("group reset Q " + m.topicOf(m.queue) + " -to latest") },
	"delete-group": func(m *meeting) string {
		_, err := kadm.NewClient(client.Kafka(m.t, m.b)).DeleteGroup(m.t.Context(), m.queue)
		switch {
		case errors.Is(err, kerr.GroupIDNotFound):
			return "none"
		case errors.Is(err, kerr.NonEmptyGroup):
			return "no"
		}
		must(m.t, err)
		return "ok"
	},
	"restart": func(m *meeting) string { return m.startAgain(m.b.Stop) },
	"kill":    func(m *meeting) string { return m.startAgain(m.b.Kill) },
}

func TestWhereFeaturesMeet(t *testing.T) {
	t.Parallel()
	lines := strings.Split(strings.TrimSpace(featureTable), "\n")
	columns := strings.Fields(lines[0])[1:]
	if len(lines)-1 != len(featureStates) || len(columns) != len(featureOperations) {
		t.Fatal("the table lacks a state or an operation")
	}
	for _, line := range lines[1:] {
		cells := strings.Fields(line)
		state, cells := cells[0], cells[1:]
		t.Run(state, func(t *testing.T) {
			t.Parallel()
			harness.SimulateCluster(t)
			if len(cells) != len(columns) {
				t.Fatalf("the row has %d cells for %d operations", len(cells), len(columns))
			}
			env, bucket := []string{admin.SecretEnv}, ""
			if state == "remote" || state == "given-up" {
				bucket = t.TempDir()
				env = append(env, harness.EagerTiers(bucket)...)
			} else if state == "direct" {
				bucket = t.TempDir()
				env = append(env, harness.EagerPacks(bucket)...)
			}
			b := harness.Start(t, harness.Options{Env: env, STOMP: state == "stomp"})
			for i, operation := range columns {
				t.Run(operation, func(t *testing.T) {
					if why, ok := cannotMeet[cells[i]]; ok {
						t.Log(why)
						return
					}
					m := &meeting{t: t, b: b, conn: client.DialAMQP(t, b), queue: fmt.Sprint("q", i), bucket: bucket, operation: operation}
					m.beforeReading, m.end = func() {}, func() {}
					m.send = func(body string) { client.PublishConfirmed(t, m.conn, m.queue, body) }
					featureStates[state](m)
					must(t, b.Settle())
					answer := featureOperations[operation](m)
					if got := answer + ":" + m.rest(cells[i]); got != cells[i] {
						t.Errorf("got %s, want %s", got, cells[i])
					}
				})
			}
		})
	}
}

func (m *meeting) channel() *amqp.Channel { return client.OpenChannel(m.t, m.conn) }

func (m *meeting) answer(n int, err error) string {
	if e, ok := errors.AsType[*amqp.Error](err); ok && (e.Code == amqp.PreconditionFailed || e.Code == amqp.ResourceLocked) {
		return "no"
	}
	must(m.t, err)
	return fmt.Sprint(n)
}

func (m *meeting) declareAndCount() string {
	m.beforeReading()
	q, err := m.declare(m.channel())
	return m.answer(q.Messages, err)
}

// expireGroup commits the group's offset again, to be kept for a millisecond, and restarts the
// broker, which then looks for expired offsets. It comes to the group Q-later last.
func (m *meeting) expireGroup() string {
	offsetOf := func(c *kgo.Client, name string) (kadm.OffsetResponse, bool) {
		var offsets kadm.OffsetResponses
		await(m.t, "the offsets of a group", func() (err error) {
			if offsets, err = kadm.NewClient(c).FetchOffsets(m.t.Context(), name); errors.Is(err, kerr.GroupIDNotFound) {
				return nil
			}
			return err
		})
		return offsets.Lookup(m.topicOf(name), 0)
	}
	old := client.Kafka(m.t, m.b, kgo.MaxVersions(kversion.V2_0_0())) // later versions have no retention time
	commit := func(name string, offset int64) {
		res, err := (&kmsg.OffsetCommitRequest{Group: name, Generation: -1, RetentionTimeMillis: 1, Topics: []kmsg.OffsetCommitRequestTopic{{
			Topic: m.topicOf(name), Partitions: []kmsg.OffsetCommitRequestTopicPartition{{Offset: offset}},
		}}}).RequestWith(m.t.Context(), old)
		must(m.t, err)
		must(m.t, kerr.ErrorForCode(res.Topics[0].Partitions[0].ErrorCode))
	}
	before, has := offsetOf(old, m.queue)
	if !has {
		return "none"
	}
	commit(m.queue, before.At)
	later := m.expand("Q-later")
	m.mustRun("topic create Q-later")
	commit(later, 0)
	m.startAgain(m.b.Stop)
	c := client.Kafka(m.t, m.b)
	await(m.t, "the expiry of another group", func() error {
		if _, has := offsetOf(c, later); has {
			return errors.New("it has its offset")
		}
		return nil
	})
	must(m.t, m.b.Settle())
	if _, has := offsetOf(c, m.queue); has {
		return "no"
	}
	return "ok"
}

// topicOf returns the topic that a group reads.
func (m *meeting) topicOf(group string) string {
	if group == m.queue && m.groupTopic != "" {
		return m.groupTopic
	}
	return group
}

func (m *meeting) expand(line string) string { return strings.ReplaceAll(line, "Q", m.queue) }

// run runs a command line in which Q stands for the queue.
func (m *meeting) run(line string) string {
	out, status := admin.RunAtNode(m.t.Context(), m.b, m.expand(line))
	must(m.t, m.b.Settle())
	if status != 0 {
		m.t.Log(out)
		return "no"
	}
	return "ok"
}

func (m *meeting) mustRun(line string) {
	m.t.Helper()
	admin.CommandSays(m.t, m.b, m.expand(line), 0)
	must(m.t, m.b.Settle())
}

// move gives up at once if the move has something to wait for, and otherwise has all the time.
func (m *meeting) move(direction string) string {
	line := "move Q " + direction + " Q"
	if plan, _ := admin.RunAtNode(m.t.Context(), m.b, m.expand(line+" -dry-run")); strings.Contains(plan, "would wait") || strings.Contains(plan, "has members") {
		line += " -timeout 10ms"
	}
	return m.run(line)
}

func (m *meeting) startAgain(stop func() error) string {
	must(m.t, stop())
	must(m.t, m.b.Start())
	m.conn = client.DialAMQP(m.t, m.b)
	return "ok"
}

// take takes up to so many messages, and returns their bodies in alphabetical order, or "-".
func (m *meeting) take(most int) string {
	m.beforeReading()
	must(m.t, m.b.Settle())
	var bodies []string
	for ch := m.channel(); len(bodies) < most; {
		d, ok, err := ch.Get(m.queue, true)
		if must(m.t, err); !ok {
			break
		}
		bodies = append(bodies, string(d.Body))
	}
	if slices.Sort(bodies); len(bodies) == 0 {
		return "-"
	}
	return strings.Join(bodies, "")
}

func (m *meeting) exists() bool {
	_, err := m.channel().QueueDeclarePassive(m.queue, false, false, false, false, nil)
	if e, ok := errors.AsType[*amqp.Error](err); ok && e.Code == amqp.NotFound {
		return false
	}
	must(m.t, err)
	return true
}

// rest returns the second half of a cell.
func (m *meeting) rest(wanted string) string {
	if strings.HasSuffix(wanted, "gone") { // a cluster deletes the queues of a node a moment after its end
		await(m.t, "the end of the queue", func() error {
			if m.exists() {
				return errors.New("it exists")
			}
			return nil
		})
	}
	if !m.exists() {
		return "gone"
	}
	must(m.t, m.b.Settle())
	m.send("d")
	m.end()
	if shown, _ := admin.RunAtNode(m.t.Context(), m.b, "topic show "+m.queue); strings.Contains(shown, " to group ") {
		m.mustRun("move Q -from-group Q -force") // also if a length limit then drops messages
	}
	return m.take(10)
}
