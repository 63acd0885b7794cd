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

	"github.com/polylog-broker/polylog/e2e/harness"
)

// Each feature works alone; this table says what happens where two meet. A row is a state of a queue
// that has got the messages a, b and c (features_states_test.go), and a column is an operation.
//
// A cell is the operation's answer, a colon, and what the queue's consumers get in the end: after
// the message d was sent, the state was ended, and the queue was moved back from its group. "no" is a
// refusal, and "gone" says that the queue does not exist. A new feature adds its row or column.
const featureTable = `
state       declare count  delete if-empty if-unused expires purge   limit ack-policy partition move    move-back delete-group reset-group restart kill
plain       3:abcd  3:abcd 3:gone 0:gone   3:gone    ok:gone 3:d     ok:cd a:bcd      ok:abcd   ok:abcd no:abcd   none:abcd    ok:abcd     ok:abcd ok:abcd
adopted     3:abcd  3:abcd 3:gone 0:gone   3:gone    ok:gone 3:d     ok:cd a:bcd      ok:abcd   ok:abcd no:abcd   none:abcd    ok:abcd     ok:abcd ok:abcd
transient   3:abcd  3:abcd 3:gone 0:gone   3:gone    ok:gone 3:d     ok:cd a:bcd      ok:abcd   ok:abcd no:abcd   none:abcd    ok:abcd     ok:gone ok:gone
auto-delete 3:abcd  3:abcd 3:gone 0:gone   3:gone    ok:gone 3:d     ok:cd a:bcd      ok:abcd   no:abcd no:abcd   none:abcd    ok:abcd     ok:abcd ok:abcd
exclusive   3:abcd  3:abcd 3:gone 0:gone   3:gone    ok:gone 3:d     ok:cd no:abcd    no:abcd   no:abcd no:abcd   none:abcd    ok:abcd     ok:gone ok:gone
priorities  3:abcd  3:abcd 3:gone 0:gone   3:gone    ok:gone 3:d     ok:cd a:bcd      no:abcd   no:abcd no:abcd   none:abcd    ok:abcd     ok:abcd ok:abcd
grown       3:abcd  3:abcd 3:gone 0:gone   3:gone    ok:gone 3:d     ok:ad a:bcd      no:abcd   no:abcd no:abcd   none:abcd    ok:abcd     ok:abcd ok:abcd
until-read  3:abcd  3:abcd 3:gone no:d     no:abcd   ok:abcd 3:d     ok:cd a:bcd      ok:abcd   ok:abcd no:abcd   ok:abcd      ok:abcd     ok:abcd ok:abcd
paused      3:abcd  3:abcd 3:gone no:abcd  3:gone    ok:gone 3:d     ok:cd -:abcd     ok:abcd   ok:abcd no:abcd   none:abcd    ok:abcd     ok:abcd ok:abcd
moved       3:abcd  3:abcd 3:gone no:abcd  no:abcd   ok:abcd no:abcd ok:cd -:abcd     ok:abcd   ok:abcd ok:abcd   no:abcd      ok:d        ok:abcd ok:abcd
shared      3:abcd  3:abcd 3:gone 0:gone   no:abcd   ok:abcd 3:d     ok:cd a:bcd      ok:abcd   ok:abcd no:abcd   none:abcd    ok:abcd     ok:abcd ok:abcd
open-record 1:abcd  1:abcd 1:gone no:bcd   1:gone    ok:gone 1:bcd   ok:cd a:bcd      ok:abcd   ok:abcd no:abcd   none:abcd    ok:abcd     ok:abcd ok:abcd
open-offset 3:bcd   3:bcd  3:gone no:bcd   no:bcd    ok:bcd  no:bcd  ok:cd -:bcd      ok:bcd    ok:bcd  no:bcd    no:bcd       ok:bcd      ok:bcd  ok:bcd
markers     3:abcd  3:abcd 3:gone 0:gone   3:gone    ok:gone 3:d     ok:cd a:bcd      ok:abcd   ok:abcd no:abcd   none:abcd    ok:abcd     ok:abcd ok:abcd
retrying    2:bcd   2:bcd  2:gone no:d     2:gone    ok:gone 3:d     ok:cd b:cd       ok:bcd    no:bcd  no:bcd    none:bcd     ok:bcd      ok:bcd  ok:bcd
routed      3:abcd  3:abcd 3:gone 0:gone   3:gone    ok:gone 3:d     ok:cd a:bcd      ok:abcd   ok:abcd no:abcd   none:abcd    ok:abcd     ok:abcd ok:abcd
mqtt-level  3:abcd  3:abcd 3:gone 0:gone   3:gone    ok:gone 3:d     ok:cd a:bcd      ok:abcd   ok:abcd no:abcd   none:abcd    ok:abcd     ok:abcd ok:abcd
`

// meeting is one cell of the table while it runs.
type meeting struct {
	t     *testing.T
	b     *harness.Broker
	conn  *amqp.Connection
	queue string // also the name of its group, its exchange and its policy

	declare func(*amqp.Channel) (amqp.Queue, error) // as its application does
	send    func(body string)
	end     func() // ends the state
}

var featureOperations = map[string]func(*meeting) string{
	"declare": func(m *meeting) string {
		q, err := m.declare(m.channel())
		return m.answer(q.Messages, err)
	},
	"count":  func(m *meeting) string { return fmt.Sprint(ready(m.t, m.channel(), m.queue)) },
	"delete": func(m *meeting) string { return m.answer(m.channel().QueueDelete(m.queue, false, false, false)) },
	"if-empty": func(m *meeting) string { // after the consumers have taken all that they can
		m.take(10)
		return m.answer(m.channel().QueueDelete(m.queue, false, true, false))
	},
	"if-unused": func(m *meeting) string { return m.answer(m.channel().QueueDelete(m.queue, true, false, false)) },
	"purge":     func(m *meeting) string { return m.answer(m.channel().QueuePurge(m.queue, false)) },
	"limit": func(m *meeting) string {
		loginSays(m.t, m.b, m.expand("policy set Q ^Q$ max-length=2"), 0)
		return "ok"
	},
	"expires": func(m *meeting) string { // once two idle queues have expired in turn, this one was due too
		loginSays(m.t, m.b, m.expand("policy set Q ^Q(-idle)?$ expires=1"), 0)
		for range 2 {
			declare(m.t, m.channel(), m.queue+"-idle", nil)
			must(m.t, m.b.Settle())
			await(m.t, "an idle queue to expire", func() error { return checkCommand(m.t, m.b, m.expand("topic show Q-idle"), 1) })
		}
		loginSays(m.t, m.b, m.expand("policy clear Q"), 0)
		return "ok"
	},
	"ack-policy": func(m *meeting) string { // the answer is the message that is taken under retain
		if m.run("topic set Q ack.policy=retain") == "no" {
			return "no"
		}
		taken := m.take(1)
		m.mustRun("topic set Q ack.policy=delete")
		return taken
	},
	"partition":   func(m *meeting) string { return m.run("topic set Q -partitions 4") },
	"move":        func(m *meeting) string { return m.move("-to-group") },
	"move-back":   func(m *meeting) string { return m.move("-from-group") },
	"reset-group": func(m *meeting) string { return m.run("group reset Q Q -to latest") },
	"delete-group": func(m *meeting) string {
		_, err := kadm.NewClient(kafkaClient(m.t, m.b)).DeleteGroup(m.t.Context(), m.queue)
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
			if len(cells) != len(columns) {
				t.Fatalf("the row has %d cells for %d operations", len(cells), len(columns))
			}
			b := harness.Start(t, harness.Options{Env: []string{httpSecretEnv}})
			for i, operation := range columns {
				t.Run(operation, func(t *testing.T) {
					m := &meeting{t: t, b: b, conn: dialAMQP(t, b), queue: fmt.Sprint("q", i), end: func() {}}
					m.send = func(body string) { publishConfirmed(t, m.conn, m.queue, body) }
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

func (m *meeting) channel() *amqp.Channel { return openChannel(m.t, m.conn) }

func (m *meeting) answer(n int, err error) string {
	if e, ok := errors.AsType[*amqp.Error](err); ok && e.Code == amqp.PreconditionFailed {
		return "no"
	}
	must(m.t, err)
	return fmt.Sprint(n)
}

func (m *meeting) expand(line string) string { return strings.ReplaceAll(line, "Q", m.queue) }

// run runs a command line in which Q stands for the queue.
func (m *meeting) run(line string) string {
	out, status := runAtNode(m.t.Context(), m.b, m.expand(line))
	must(m.t, m.b.Settle())
	if status != 0 {
		m.t.Log(out)
		return "no"
	}
	return "ok"
}

func (m *meeting) mustRun(line string) {
	m.t.Helper()
	commandSays(m.t, m.b, m.expand(line), 0)
	must(m.t, m.b.Settle())
}

// move gives up at once if the move has something to wait for, and otherwise has all the time.
func (m *meeting) move(direction string) string {
	line := "move Q " + direction + " Q"
	if plan, _ := runAtNode(m.t.Context(), m.b, m.expand(line+" -dry-run")); strings.Contains(plan, "would wait") {
		line += " -timeout 10ms"
	}
	return m.run(line)
}

func (m *meeting) startAgain(stop func() error) string {
	must(m.t, stop())
	must(m.t, m.b.Start())
	m.conn = dialAMQP(m.t, m.b)
	return "ok"
}

// take takes up to so many messages, and returns their bodies in alphabetical order, or "-".
func (m *meeting) take(most int) string {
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
	if shown, _ := runAtNode(m.t.Context(), m.b, "topic show "+m.queue); strings.Contains(shown, "moved to group") {
		m.mustRun("move Q -from-group Q")
	}
	return m.take(10)
}
