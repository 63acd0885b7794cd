package importer

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/polylog-broker/polylog/gateway/internal/importapi"
)

// An import sees its source through one protocol, and a Polylog has more than any protocol shows.
// So each import finds out whether its source is a Polylog, and then warns of what it does not
// carry (docs/design/imports.md#polylog-as-the-source).

const (
	rabbitMQLacks = "topics that are no queues or streams, and their bindings; groups' offsets, and the records that queues keep for them; " +
		"what `polylog topic set` has changed; delayed messages and retries; schemas; MQTT sessions and retained messages"
	kafkaLacks = "exchanges, policies and the bindings of topics; which messages of a queue are acknowledged, as it becomes a plain topic; " +
		"delayed messages; users; schemas; MQTT sessions and retained messages"
	mosquittoLacks = "sessions, with their subscriptions and waiting messages; topics, queues, bindings and schemas; " +
		"users and rules that are not in the given files"

	wholeMove = "a backup moves a whole vhost (docs/sizing.md#split-vhosts-over-clusters)"
)

func (j *Job) warnOfPolylog(lacks string) {
	j.fromPolylog.Store(true)
	j.warnOnce("the source is a Polylog, and this import does NOT carry: %s. Only %s", lacks, wholeMove)
}

// Remind repeats in short that the source is a Polylog. It belongs below the summary, which would
// otherwise look complete.
func (j *Job) Remind() {
	if j.fromPolylog.Load() {
		j.Warn("this import carries only a part of a Polylog, so read the warnings above before you delete anything at the source; " + wholeMove)
	}
}

// checkForPolylog also leaves the objects of which the source's list of queues tells.
func (r *RabbitMQ) checkForPolylog(ctx context.Context) error {
	if r.source.Product != polylog {
		return nil
	}
	r.warnOfPolylog(rabbitMQLacks)
	if r.ReadBy == ReadBy091 {
		r.warnOnce("a message that was published by AMQP 1.0 comes as 0-9-1 shows it, unless you give -read-by %s", ReadByBoth)
	}
	facts, err := r.listQueues(ctx, "")
	if err != nil {
		return err
	}
	for key, f := range facts {
		q := &rabbitQueue{vhost: f.Vhost, name: f.Name}
		if !r.Vhosts.matches(f.Vhost) || !r.Queues.matches(f.Name) {
			continue
		}
		if f.Type == "stream" && !r.defined[key] { // the list shows each topic as a stream
			r.leave(importapi.Object("topic", f.Name, f.Vhost), errors.New("this import carries no topics and none of their bindings"))
		}
		if f.Polylog.Delayed > 0 {
			r.leave("the retries of "+q.object(), fmt.Errorf("%d messages wait for theirs at the source", f.Polylog.Delayed))
		}
		if f.Type != "stream" && f.Polylog.AckPolicy != "delete" {
			r.leave("the acknowledged records of "+q.object(), errors.New("AMQP does not show them, nor the offsets of their groups"))
		}
	}
	for _, q := range r.queues {
		if f, known := facts[[2]string{q.vhost, q.name}]; known {
			r.noteObstacles(q, f)
		}
	}
	return nil
}

// noteObstacles notes what keeps a queue's messages from an AMQP consumer, which AMQP does not
// tell.
func (r *RabbitMQ) noteObstacles(q *rabbitQueue, f queueFacts) {
	if group := f.Polylog.MovedTo; group != "" {
		q.withheld = fmt.Errorf("it is moved to the group %q at the source; `polylog move` gives it back to AMQP there", group)
	} else if f.Polylog.Paused {
		q.withheld = errors.New("it is paused at the source; run `polylog queue resume` there")
	}
	if f.Polylog.OpenTransaction == nil {
		r.warnOnce("the source's release does not tell of open Kafka transactions, and the messages behind one do NOT come; " +
			"make sure that its metric polylog_transactions_open is 0")
	}
	if f.hasOpenTransaction() {
		r.warnOnce("%v has an open Kafka transaction at the source; the messages in and behind it can come only after its end", q)
	}
}

func (f queueFacts) hasOpenTransaction() bool {
	return f.Polylog.OpenTransaction != nil && *f.Polylog.OpenTransaction
}

var errHeldUp = errors.New("an open Kafka transaction has held up its messages at the source; run this command again when that has ended")

// leaveHeldUp leaves the queues and streams that only look drained, because no length counts the
// messages in and behind an open transaction.
func (r *RabbitMQ) leaveHeldUp(ctx context.Context) error {
	if r.source.Product != polylog {
		return nil
	}
	var all []queueFacts
	if err := r.ask(ctx, "queues", &all); err != nil {
		return fmt.Errorf("nothing was finished: %w", err)
	}
	isHeldUp := map[[2]string]bool{}
	for _, f := range all {
		isHeldUp[[2]string{f.Vhost, f.Name}] = f.hasOpenTransaction()
	}
	for _, q := range r.open() {
		if isHeldUp[[2]string{q.vhost, q.name}] {
			r.leaveQueue(q, errHeldUp)
		}
	}
	return nil
}

// checkForPolylog asks the source to explain a topic's flush.ms, because Kafka's protocol has no
// name of the product. Polylog's explanation names its setting sync.policy, which Kafka lacks. The
// question needs no right beyond those of the import.
func (k *Kafka) checkForPolylog(ctx context.Context) error {
	if k.isSourceKnown {
		return nil
	}
	req := kmsg.NewPtrDescribeConfigsRequest()
	req.IncludeDocumentation = true
	req.Resources = []kmsg.DescribeConfigsRequestResource{{
		ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: k.sortedTopics()[0].name, ConfigNames: []string{"flush.ms"},
	}}
	res, err := req.RequestWith(ctx, k.client)
	if err != nil {
		return fromKafka(err, "reading a topic's settings")
	}
	for _, d := range res.Resources {
		k.isSourceKnown = d.ErrorCode == 0 // otherwise the next survey asks again
		for _, c := range d.Configs {
			if c.Documentation != nil && strings.Contains(*c.Documentation, "sync.policy") {
				k.warnOfPolylog(kafkaLacks)
			}
		}
	}
	return nil
}

const sysVersion = "$SYS/broker/version"

// checkForPolylog looks at a message of the source's $SYS.
func (m *Mosquitto) checkForPolylog(topic string, payload []byte) {
	if topic == sysVersion && strings.HasPrefix(string(payload), "polylog ") {
		m.warnOfPolylog(mosquittoLacks)
	}
}
