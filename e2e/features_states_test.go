package e2e

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/eclipse/paho.golang/paho"
	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/kversion"

	"github.com/polylog-broker/polylog/e2e/harness"
	"github.com/polylog-broker/polylog/e2e/internal/admin"
	"github.com/polylog-broker/polylog/e2e/internal/client"
	"github.com/polylog-broker/polylog/logstore/record"
	"github.com/polylog-broker/polylog/viewlayer/sharefail"
)

// featureStates are the rows of featureTable. Each makes a queue that has got a, b and c.
var featureStates = map[string]func(*meeting){
	"plain":       func(m *meeting) { m.make(true, false, nil).sendAll("abc") },
	"transient":   func(m *meeting) { m.make(false, false, nil).sendAll("abc") },
	"captured":    (*meeting).makeCaptured,
	"claimed":     (*meeting).makeClaimedAhead,
	"crossing":    (*meeting).makeCrossing,
	"way-back":    (*meeting).makeFlowingBack,
	"importing":   (*meeting).makeImporting,
	"auto-delete": func(m *meeting) { m.make(true, true, nil).sendAll("abc") },
	"moved":       (*meeting).makeMoved,
	"cut-over":    (*meeting).makeCutOver,
	"direct":      (*meeting).makeDirect,
	"jms":         (*meeting).makeSubscribed,
	"stomp":       (*meeting).makeSubscribedBySTOMP,
	"adopted": func(m *meeting) { // by a declaration that is not durable
		m.send = m.producerTo(m.queue, kgo.AllowAutoTopicCreation())
		m.sendAll("abc")
		m.make(false, false, nil)
	},
	"sorted": func(m *meeting) { // by its adoption: c has a priority, and z is due long after the test
		c := client.Kafka(m.t, m.b, kgo.AllowAutoTopicCreation())
		for _, r := range [][3]string{{"z", "x-delay", "3600000"}, {"a", "x-priority", "0"}, {"b", "x-priority", "0"}, {"c", "x-priority", "2"}} {
			client.Produce(m.t, c, &kgo.Record{Topic: m.queue, Value: []byte(r[0]), Headers: []kgo.RecordHeader{{Key: r[1], Value: []byte(r[2])}}})
		}
		m.make(true, false, amqp.Table{"x-max-priority": 2})
	},
	"remote": func(m *meeting) { // a, b and c are in the bucket, and later messages follow them
		m.make(true, false, nil).sendAll("abc")
		admin.CommandSoonSays(m.t, m.b, "topic show "+m.queue, "bucket 3 records")
	},
	"given-up": func(m *meeting) { // the message before a was in an object that the bucket has lost
		lost := "the lost message of " + m.queue + "."
		m.make(true, false, nil).send(lost)
		admin.CommandSoonSays(m.t, m.b, "topic show "+m.queue, "bucket 1 record")
		m.sendAll("abc")
		objects, err := filepath.Glob(filepath.Join(m.bucket, "*", "objects", "*"))
		must(m.t, err)
		var refusals []error // a former leader may have left an upload that nobody needs
		for _, file := range objects {
			if data, _ := os.ReadFile(file); strings.Contains(string(data), lost) {
				must(m.t, os.Remove(file))
				err := admin.CheckLogin(m.t, m.b, "tier give-up "+strings.TrimPrefix(file, m.bucket+"/"), 0, "deleted 1 record")
				if err == nil {
					return
				}
				refusals = append(refusals, err)
			}
		}
		m.t.Fatalf("no object is given up: %v", refusals)
	},
	"linked": func(m *meeting) { // a shovel brings its messages
		m.make(true, false, nil)
		client.Declare(m.t, m.channel(), m.queue+"-in", nil)
		admin.LoginSays(m.t, m.b, m.expand("link add Q -from queue:Q-in -to topic:Q"), 0)
		m.send = func(body string) {
			client.PublishConfirmed(m.t, m.conn, m.queue+"-in", body)
			await(m.t, "the shovel", func() error {
				return admin.CheckLogin(m.t, m.b, "link list", 0, m.expand("queue Q in / running 0 "))
			})
		}
		m.sendAll("abc")
		client.AwaitAppended(m.t, m.b, m.queue, 3) // the backlog can be 0 before the last move is on disk
	},
	"exclusive": func(m *meeting) {
		m.declare = func(ch *amqp.Channel) (amqp.Queue, error) {
			return ch.QueueDeclare(m.queue, false, false, true, false, nil)
		}
		m.create()
		m.sendAll("abc")
	},
	"priorities": func(m *meeting) {
		m.make(true, false, amqp.Table{"x-max-priority": 2}).sendRanked(map[string]uint8{"a": 2, "b": 1})
	},
	"quorum": func(m *meeting) { m.make(true, false, amqp.Table{"x-queue-type": "quorum"}).sendAll("abc") },
	"spread": func(m *meeting) { // a quorum queue that has given up its priorities for a second partition
		m.make(true, false, amqp.Table{"x-queue-type": "quorum"}).sendAll("abc")
		admin.CommandSays(m.t, m.b, m.expand("topic set Q -partitions 2"), 0, "ignores message priorities")
	},
	"grown": func(m *meeting) { // a quorum queue that has got a second priority
		m.make(true, false, amqp.Table{"x-queue-type": "quorum"}).sendRanked(map[string]uint8{"a": 9})
	},
	"shared": func(m *meeting) { // a member of a share group reads along
		m.make(true, false, nil)
		member := client.Kafka(m.t, m.b, kgo.ShareGroup("beside-"+m.queue), kgo.ConsumeTopics(m.queue))
		admin.CommandSoonSays(m.t, m.b, m.expand("group show beside-Q"), m.expand("Q 0 0 0 0"))
		m.sendAll("abc")
		ctx, cancel := context.WithTimeout(m.t.Context(), patience)
		defer cancel()
		must(m.t, member.PollRecords(ctx, 1).Err())
	},
	"failing": (*meeting).makeFailing,
	"letter-box": func(m *meeting) { // a transient queue that accepts the dead letters of share groups
		m.make(false, false, nil).sendAll("abc")
		admin.CommandSays(m.t, m.b, m.expand("topic set Q "+sharefail.TopicEnable+"=true"), 0)
	},
	"worked": func(m *meeting) { // by the share group of its name, whose members have stopped
		m.make(true, false, nil).bindToTransient()
		m.send = func(body string) { publishVia(m.t, m.conn, m.queue, "", nil, 1, []string{body}) }
		member := joinShareGroup(m.t, m.b, m.queue, m.queue)
		admin.CommandSoonSays(m.t, m.b, m.expand("group show Q"), m.expand("Q 0 0 0 0"))
		m.sendAll("x")
		acceptNext(m.t, member, "x")
		member.Close()
		admin.CommandSoonSays(m.t, m.b, "topic show "+m.queue, " 0 consumers")
		m.sendAll("abc")
	},
	"requeued": func(m *meeting) { // a has gone to the tail, and its first record stays for an offline session
		m.make(true, false, amqp.Table{"x-ack-policy": "until-read", "x-requeue": "tail"})
		leaveSession(m.t, m.b, m.queue, m.queue+"/#")
		m.sendAll("a")
		requeueNext(m.t, m.channel(), m.queue)
		m.sendAll("bc")
	},
	"until-read": func(m *meeting) { // with a group that has read nothing
		m.make(true, false, amqp.Table{"x-ack-policy": "until-read"}).sendAll("abc")
		m.mustRun("group reset Q Q -to earliest")
	},
	"at-quota": func(m *meeting) { // the quota is raised for d
		setQuota := func(size string) {
			admin.LoginSays(m.t, m.b, "limit set max-storage-bytes "+size, 0)
			must(m.t, m.b.Settle())
		}
		setQuota("1GB")
		m.make(true, false, nil).sendAll("abc")
		setQuota("1")
		send := m.send
		m.send = func(body string) {
			setQuota("1GB")
			send(body)
		}
	},
	"paused": func(m *meeting) {
		m.make(true, false, nil).sendAll("abc")
		m.mustRun("queue pause Q")
		m.end = func() { m.run("queue resume Q") } // it is refused if a move has ended the pause
	},
	"open-record": func(m *meeting) { // b is in a transaction that commits in the end
		m.make(true, false, nil).sendAll("a")
		c := client.Kafka(m.t, m.b, kgo.TransactionalID(m.queue))
		client.Transact(m.t, c, "b", m.queue)
		m.sendAll("c")
		m.end = func() { must(m.t, c.EndTransaction(m.t.Context(), kgo.TryCommit)) }
	},
	"open-offset": func(m *meeting) { // the group has handled a in a transaction that commits in the end
		m.makeMoved()
		c := client.Kafka(m.t, m.b, kgo.TransactionalID(m.queue), kgo.TransactionTimeout(10*time.Minute), kgo.MaxVersions(kversion.V3_0_0()))
		m.end = client.CommitInTransaction(m.t, c, m.queue, m.queue, 1)
	},
	"markers": func(m *meeting) { // the queue adopts a topic with committed and aborted transactions
		c := client.Kafka(m.t, m.b, kgo.TransactionalID(m.queue), kgo.AllowAutoTopicCreation())
		for _, body := range []string{"a", "b", "aborted", "c"} {
			client.Transact(m.t, c, body, m.queue)
			must(m.t, c.EndTransaction(m.t.Context(), body != "aborted"))
		}
		m.make(true, false, nil)
	},
	"retrying": func(m *meeting) { // a comes back long after the test
		m.make(true, false, amqp.Table{"x-delayed-retry-type": "all", "x-delayed-retry-min": 3_600_000}).sendAll("abc")
		ch := m.channel()
		must(m.t, client.Get(m.t, ch, m.queue).Reject(true))
		client.Ready(m.t, ch, m.queue) // the reply waits until the reject is on disk
		admin.CommandSoonSays(m.t, m.b, "topic show "+m.queue, "1 waiting for a retry")
	},
	"redriven": func(m *meeting) { // a, b and c have come back from a dead-letter queue, so x-expires waits
		client.Declare(m.t, m.channel(), m.queue+"-failed", nil)
		m.make(true, false, amqp.Table{"x-expires": 3_600_000, "x-dead-letter-exchange": "", "x-dead-letter-routing-key": m.queue + "-failed"})
		m.sendAll("abc")
		for ch, left := m.channel(), 3; left > 0; left-- {
			must(m.t, client.Get(m.t, ch, m.queue).Reject(false))
		}
		admin.CommandSoonSays(m.t, m.b, m.expand("topic show Q-failed"), " 3 ready")
		m.mustRun("queue redrive Q-failed")
	},
	"taken-over": func(m *meeting) { // from the group that has read z in a Kafka topic
		m.mustRun("topic create Q")
		m.send = m.producerTo(m.queue)
		m.sendAll("zabc")
		m.mustRun("group reset Q Q -to 1")
		m.mustRun("move Q -from-group Q")
		m.make(true, false, nil)
	},
	"schema": (*meeting).makeChecked,
	"routed": func(m *meeting) { // by the route.exchange of another topic
		m.make(true, false, nil).bindToTransient()
		routedTopic(m.t, m.b, "to-"+m.queue, m.queue)
		m.send = m.producerTo("to-" + m.queue)
		m.sendAll("abc")
	},
	"mqtt-level": func(m *meeting) { // the queue has the name of the first level, and is bound to amq.topic
		m.make(true, false, nil)
		must(m.t, m.channel().QueueBind(m.queue, m.queue+".#", "amq.topic", false, nil))
		must(m.t, m.b.Settle())
		m.send = func(body string) {
			client.DialPaho(m.t, m.b, "other").Send(&paho.Publish{Topic: m.queue + "/x", QoS: 1, Payload: []byte(body)})
		}
		m.sendAll("abc")
	},
}

func (m *meeting) make(durable, autoDelete bool, args amqp.Table) *meeting {
	if m.operation == "priority" && !autoDelete && args["x-max-priority"] == nil { // only a quorum queue gains one
		quorum := amqp.Table{"x-queue-type": "quorum"}
		maps.Copy(quorum, args)
		durable, args = true, quorum
	}
	m.declare = func(ch *amqp.Channel) (amqp.Queue, error) {
		return ch.QueueDeclare(m.queue, durable, autoDelete, false, false, args)
	}
	m.create()
	return m
}

// create declares the queue. In the column adopt it only has a Kafka client ask for the name, so
// that the state begins in an implicit topic.
func (m *meeting) create() {
	if m.operation != "adopt" {
		_, err := m.declare(m.channel())
		must(m.t, errors.Join(err, m.b.Settle()))
		return
	}
	ask := kmsg.MetadataRequest{Topics: []kmsg.MetadataRequestTopic{{Topic: &m.queue}}, AllowAutoTopicCreation: true}
	_, err := ask.RequestWith(m.t.Context(), client.Kafka(m.t, m.b))
	must(m.t, errors.Join(err, m.b.Settle()))
	admin.CommandSays(m.t, m.b, "topic show "+m.queue, 0, "implicit topic")
}

// makeDirect has a, b and c in packs, and later messages too. A header makes them large enough.
func (m *meeting) makeDirect() {
	awaitPacking(m.t, m.conn, m.bucket)
	if m.make(true, false, amqp.Table{"x-remote-write": "direct"}); m.operation == "adopt" {
		m.mustRun("topic set Q remote.write=direct")
	}
	m.send = func(body string) {
		publishVia(m.t, m.conn, "", m.queue, amqp.Table{"padding": packedText}, 1, []string{body})
	}
	before := len(harness.Packs(m.bucket))
	m.sendAll("abc")
	if n := len(harness.Packs(m.bucket)) - before; n < 3 {
		m.t.Fatalf("three messages have made %d packs", n)
	}
}

// packedText is large enough for a pack.
var packedText = strings.Repeat("x", 4<<10)

// awaitPacking waits until a connection's node writes packs. Its first may only try the bucket.
func awaitPacking(t *testing.T, conn *amqp.Connection, bucket string) {
	client.Declare(t, client.OpenChannel(t, conn), "packing", amqp.Table{"x-remote-write": "direct"})
	want := len(harness.Packs(bucket)) + 2
	await(t, "packs to be written", func() error {
		if client.PublishConfirmed(t, conn, "packing", packedText); len(harness.Packs(bucket)) < want {
			return errors.New("the messages go through the log")
		}
		return nil
	})
}

// makeClaimedAhead has a consumer with a prefetch of 1 prove that it is fast, and then stall on a.
// A cluster has then claimed b and c for it, and gives them back after a quarter of a second. A
// single node claims nothing ahead, and must give the same answers.
func (m *meeting) makeClaimedAhead() {
	m.make(true, false, nil)
	client.PublishConfirmed(m.t, m.conn, m.queue, append(client.Numbered("fast", 24), "a", "b", "c")...)
	conn := client.DialAMQP(m.t, m.b) // to another node
	ch := client.OpenChannel(m.t, conn)
	must(m.t, errors.Join(m.b.Settle(), ch.Qos(1, 0, false)))
	deliveries, err := ch.Consume(m.queue, "", false, false, false, false, nil)
	must(m.t, err)
	for body := ""; body != "a"; {
		select {
		case d := <-deliveries:
			if body = string(d.Body); body != "a" {
				must(m.t, d.Ack(false))
			}
		case <-time.After(patience):
			m.t.Fatal("the consumer gets nothing")
		}
	}
	client.Declare(m.t, ch, m.queue+"-synced", nil) // takes the acks to the disk, so that a kill undoes none
	m.beforeReading = func() { admin.CommandSoonSays(m.t, m.b, "topic show "+m.queue, " 1 unacknowledged") }
	m.end = func() {
		conn.Close() // a restart may have ended it
		m.beforeReading = func() {}
		admin.CommandSoonSays(m.t, m.b, "topic show "+m.queue, " 0 unacknowledged")
	}
}

// makeSubscribedBySTOMP makes a durable subscription of STOMP, whose subscriber is away. Another
// subscriber reads the same destination through a feed.
func (m *meeting) makeSubscribedBySTOMP() {
	destination := "/topic/" + m.queue
	m.queue = "stomp-" + m.queue
	m.declare = func(ch *amqp.Channel) (amqp.Queue, error) {
		c := client.DialSTOMP(m.t, m.b.STOMP)
		err := c.Subscribe("0", destination, "durable:true", "auto-delete:false", "x-queue-name:"+m.queue, "ack:client")
		if err = errors.Join(err, c.Disconnect()); err != nil {
			return amqp.Queue{}, err
		}
		return ch.QueueDeclarePassive(m.queue, true, false, false, false, nil)
	}
	if m.create(); m.operation == "adopt" { // the implicit topic has no binding yet
		m.sendAll("abc")
	}
	m.send = func(body string) {
		c := client.DialSTOMP(m.t, m.b.STOMP)
		must(m.t, errors.Join(c.Subscribe("0", destination), c.Send(destination, body)))
		c.Expect(m.t, body)
		must(m.t, c.Disconnect())
	}
	if m.operation != "adopt" {
		m.sendAll("abc")
	}
}

// makeSubscribed makes a durable subscription of JMS, whose subscriber is away.
func (m *meeting) makeSubscribed() {
	name := m.queue
	m.queue = "jms.client.shop." + name
	m.declare = func(ch *amqp.Channel) (amqp.Queue, error) {
		s, err := subscribeAsJMS(m.t, m.b, name, durableLink(name))
		if err = errors.Join(err, s.leave()); err != nil {
			return amqp.Queue{}, err
		}
		return ch.QueueDeclarePassive(m.queue, true, false, false, false, nil)
	}
	if m.create(); m.operation == "adopt" { // the implicit topic has no binding yet
		m.sendAll("abc")
	}
	m.send = func(body string) { publishVia(m.t, m.conn, "amq.topic", name, nil, 1, []string{body}) }
	if m.operation != "adopt" {
		m.sendAll("abc")
	}
}

// askAsImport takes one step of `polylog import`. Q stands for the queue.
func (m *meeting) askAsImport(route, body string) (answer string) {
	must(m.t, m.b.Settle())
	answer = admin.CallAPI(m.t, m.b.HTTP, "POST polylog/imports/%2F/"+route, m.expand(body))
	must(m.t, m.b.Settle())
	return answer
}

// importMessages stores one message for each letter, with no exchange, routing key or properties.
func (m *meeting) importMessages(request, bodies string) {
	request += "\n"
	for offset, body := range bodies {
		request += fmt.Sprintf("%c\x00\x00\x02\x00\x00\x01%c", offset, body)
	}
	m.askAsImport("messages", request)
}

// makeCrossing feeds the queue as -both does. The last request comes again after the operation, as
// if its answer had been lost.
func (m *meeting) makeCrossing() {
	cross := func(bodies string) {
		token := fmt.Sprintf("%022x==", m.queue+bodies)
		m.importMessages(`{"queue":"Q","taken":true,"token":"`+token+`"}`, bodies)
	}
	m.make(true, false, nil)
	cross("abc")
	send := m.send
	m.send = func(body string) {
		cross("abc")
		send(body)
	}
}

// makeFlowingBack finishes a topic of which a group stays at Kafka. Whatever the operation has
// done, the way back must then get each record, or be told that it is gone.
func (m *meeting) makeFlowingBack() {
	m.askAsImport("topic", `{"name":"Q","source":"Kafka cluster old","partitions":1}`)
	m.askAsImport("finish", `{"name":"Q"}`)
	m.askAsImport("back-positions", `[{"topic":"Q","producer":7}]`)
	m.askAsImport("offsets", `[{"group":"Q-there","topic":"Q","offsets":[{"offset":0}]}]`)
	m.declare = m.declareDurable
	m.sendAll("abc")
	m.end = func() {
		var pieces []struct {
			Removed int
			Batches []byte
		}
		answer := m.askAsImport("back-records", `{"reads":[{"topic":"Q","producer":7,"bytes":100000}]}`)
		if must(m.t, json.Unmarshal([]byte(answer), &pieces)); len(pieces) != 1 {
			m.t.Fatalf("the way back gets %s", answer)
		}
		known := pieces[0].Removed
		for raw := pieces[0].Batches; len(raw) > 0; {
			b, rest, err := record.Parse(raw)
			must(m.t, err)
			known, raw = known+int(b.Count()), rest
		}
		if known != len("abcd") && (m.operation != "partition" || known != len("abc")) { // d may be in a new one
			m.t.Errorf("the way back learns of %d records: %s", known, answer)
		}
	}
}

func (m *meeting) declareDurable(ch *amqp.Channel) (amqp.Queue, error) {
	return ch.QueueDeclare(m.queue, true, false, false, false, nil)
}

// makeImporting imports a topic. It refuses d until the import is finished.
func (m *meeting) makeImporting() {
	m.askAsImport("topic", `{"name":"Q","source":"elsewhere","partitions":1}`)
	m.importMessages(`{"queue":"Q"}`, "abc")
	m.declare = m.declareDurable
	send := m.send
	m.send = func(body string) {
		err := client.Kafka(m.t, m.b).ProduceSync(m.t.Context(), &kgo.Record{Topic: m.queue, Value: []byte(body)}).FirstErr()
		if err == nil {
			m.t.Error("the topic takes a record during its import")
		}
		m.end = func() {
			m.askAsImport("finish", `{"name":"Q"}`)
			send(body)
		}
	}
}

func (m *meeting) sendAll(bodies string) {
	for body := range strings.SplitSeq(bodies, "") {
		m.send(body)
	}
	must(m.t, m.b.Settle())
}

// sendRanked sends a, b and c with priorities. Those that the map lacks have 0, as d has.
func (m *meeting) sendRanked(priorities map[string]uint8) {
	m.send = func(body string) {
		ch := m.channel()
		must(m.t, ch.Tx())
		must(m.t, ch.Publish("", m.queue, false, false, amqp.Publishing{DeliveryMode: amqp.Persistent, Priority: priorities[body], Body: []byte(body)}))
		must(m.t, ch.TxCommit())
	}
	m.sendAll("abc")
}

// makeChecked has a schema that takes one byte. A longer message is sent before each of the others.
func (m *meeting) makeChecked() {
	admin.CallAPI(m.t, m.b.HTTP, "POST schemas/subjects/"+m.queue+"-value/versions", `{"schema":"{\"type\":\"fixed\",\"name\":\"F\",\"size\":1}"}`)
	m.make(true, false, amqp.Table{"x-schema-validation": "payload", "x-schema-stamp": true})
	send := m.send
	m.send = func(body string) {
		ch := m.channel()
		must(m.t, ch.Confirm(false))
		confirm, err := ch.PublishWithDeferredConfirm("", m.queue, false, false, amqp.Publishing{Body: []byte("misfit")})
		must(m.t, err)
		<-confirm.Done()
		send(body)
	}
	m.sendAll("abc")
}

// makeMoved moves a queue whose application has left everything transient, as some libraries do by
// default. After a restart nobody declares or binds anything again.
func (m *meeting) makeMoved() {
	m.make(false, false, nil).bindToTransient()
	m.send = func(body string) { publishVia(m.t, m.conn, m.queue, "", nil, 1, []string{body}) }
	m.sendAll("abc")
	m.mustRun("move Q -to-group Q")
}

func (m *meeting) bindToTransient() {
	ch := m.channel()
	must(m.t, ch.ExchangeDeclare(m.queue, "fanout", false, false, false, false, nil))
	must(m.t, ch.QueueBind(m.queue, "", m.queue, false, nil))
	must(m.t, m.b.Settle())
}

func (m *meeting) producerTo(topic string, opts ...kgo.Opt) func(string) {
	c := client.Kafka(m.t, m.b, opts...)
	return func(body string) { client.Produce(m.t, c, &kgo.Record{Topic: topic, Value: []byte(body)}) }
}

// makeFailing lets a share group read along, and fail: a is dead-lettered, and b and c wait for a
// retry.
func (m *meeting) makeFailing() {
	m.make(true, false, nil)
	group, letters := "beside-"+m.queue, "dlq."+m.queue
	admin.CommandSays(m.t, m.b, "topic create "+letters+" "+sharefail.TopicEnable+"=true", 0)
	must(m.t, client.ConfigureGroup(m.t.Context(), client.Kafka(m.t, m.b), group, sharefail.TopicName, letters, sharefail.RetryMin, "3600000"))
	member := client.Kafka(m.t, m.b, kgo.ShareGroup(group), kgo.ConsumeTopics(m.queue))
	admin.CommandSoonSays(m.t, m.b, "group show "+group, m.expand("Q 0 0 0 0"))
	m.sendAll("abc")
	ctx, cancel := context.WithTimeout(m.t.Context(), patience)
	defer cancel()
	for _, verdict := range []kgo.AckStatus{kgo.AckReject, kgo.AckRelease, kgo.AckRelease} {
		fetches := member.PollRecords(ctx, 1)
		must(m.t, fetches.Err())
		fetches.Records()[0].Ack(verdict)
	}
	must(m.t, member.FlushAcks(ctx))
	admin.CommandSoonSays(m.t, m.b, "group show "+group, "2 retrying, 1 dead-lettered")
}
