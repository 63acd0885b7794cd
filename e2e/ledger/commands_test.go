package ledger

import (
	"errors"
	"strings"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/polylog-broker/polylog/e2e/harness"
)

// The readers that an account knows beside the queue.
const (
	auditGroup  = "until-read group"
	mqttSession = "MQTT session"
)

func (s *subject) movedGroup() string { return s.name + "-billing" }
func (s *subject) auditGroup() string { return s.name + "-audit" }

// move may be refused, except for a durable queue that has nothing to hand over.
func (s *subject) move(step) (err error) {
	if s.moved {
		return nil
	}
	args := []string{"move", s.name, "-to-group", s.movedGroup()}
	if s.waiting() == 0 && len(s.open) == 0 && !s.kind.transient {
		s.moved = true
		return s.mustCommand(args...)
	}
	s.moved, err = s.command(append(args, "-timeout", "200ms")...)
	return err
}

func (s *subject) moveBack(step) error {
	if !s.moved {
		return nil
	}
	s.moved = false
	return s.mustCommand("move", s.name, "-from-group", s.movedGroup())
}

// addReader sets until-read for a reader, who is then owed all later messages.
func (s *subject) addReader(reader string, begin func() error) error {
	if s.unread[reader] != nil || s.moved || len(s.open) > 0 {
		return nil
	}
	s.unread[reader] = numbers{}
	if err := s.mustCommand("topic", "set", s.name, "ack.policy=until-read"); err != nil {
		return err
	}
	return begin()
}

func (s *subject) addGroup(step) error {
	return s.addReader(auditGroup, func() error {
		return s.mustCommand("group", "reset", s.auditGroup(), s.name, "-to", "earliest")
	})
}

func (s *subject) addSession(step) error { return s.addReader(mqttSession, s.subscribe) }

// readAll lets the readers under until-read catch up.
func (s *subject) readAll(step) error { return errors.Join(s.readAudit(), s.readSession()) }

// bind is the operator's binding, which no application repeats. It must outlive a restart.
func (s *subject) bind(st step) (err error) {
	if !s.exists {
		err = s.produce(st)
	}
	if err != nil || s.bound {
		return err
	}
	s.bound, err = s.command("topic", "bind", s.name, exchange, s.name)
	return err
}

// publishLocally turns direct writes off for some messages.
func (s *subject) publishLocally(st step) error {
	if s.storage != direct {
		return nil
	}
	return errors.Join(s.setRemoteWrite("local"), s.publish(st), s.setRemoteWrite("direct"))
}

// awaitPacking follows each start, after which a cluster writes through the log until all nodes
// have read the bucket. A whole history would fit into that time.
func (g *stage) awaitPacking(ch *amqp.Channel) error {
	const queue = "packing"
	if _, err := ch.QueueDeclare(queue, true, false, false, false, amqp.Table{"x-remote-write": "direct"}); err != nil {
		return err
	}
	before := len(harness.Packs(g.bucket))
	err := g.await(func() error {
		err := g.send("", queue, 0, []int{1})
		if err == nil && len(harness.Packs(g.bucket)) < before+2 { // the first may only try the bucket
			return faultf("the broker writes no packs")
		}
		return err
	})
	g.trialPacks += len(harness.Packs(g.bucket)) - before
	if err == nil {
		_, err = ch.QueueDelete(queue, false, false, false)
	}
	return err
}

func (g *stage) setRemoteWrite(value string) error {
	args := []string{"policy", "set", "writes", "^q", "remote-write=" + value}
	g.lines = append(g.lines, "polylog "+strings.Join(args, " "))
	out, status, err := harness.Command{Args: append(args, "-http", g.broker.HTTP)}.Run(g.ctx)
	if err == nil && status != 0 {
		return faultf("the policy was refused: %s", out)
	}
	return err
}

// awaitUploads waits until all records of the topic are in the bucket, if nothing holds them back.
func (s *subject) awaitUploads() error {
	if !s.exists || len(s.open) > 0 {
		return nil
	}
	said := len(s.lines)
	return s.await(func() error {
		s.lines = s.lines[:said]
		done, err := s.command("topic", "show", s.name)
		s.lines[said] += ", until no record is local"
		if done && !strings.Contains(s.output, "; 0 B local") && !strings.Contains(s.output, "no records move") {
			return faultf("records stay local: %s", s.output)
		}
		return err
	})
}
