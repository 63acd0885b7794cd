package history

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// Some features and writers give a message no place, so that the broker has to keep it in
// __undelivered. Its readers are owed it all the same. At the end an operator mends the causes and
// redrives what was kept.

// boundLevel is the first level of the MQTT topics that reach a queue through amq.topic.
const boundLevel = "bound"

// blockers are the features that keep dead letters from their queue.
var obstacles = []string{"dead-missing", "dead-unbound", "dead-full"}

// letterExchange is the queue's dead-letter exchange.
func (f *flow) letterExchange() string {
	if f.has("dead-missing", "dead-unbound") {
		return f.deadQueue()
	}
	return ""
}

func keeps(f *flow) bool { return f.has("reject") || f.has(obstacles...) }

// mayKeep reports whether the queue may have been too full for a message that was confirmed.
func (f *flow) mayKeep(m *message) bool { return f.has("reject") && (m.delay > 0 || m.by.kind.isBound) }

func declareLetterExchange(ch *amqp.Channel, f *flow) error {
	return ch.ExchangeDeclare(f.letterExchange(), "fanout", true, false, false, false, nil)
}

// obstruct is called when the flow's queues are declared.
func (w *world) obstruct(ch *amqp.Channel, f *flow) error {
	if f.has("dead-full") {
		w.mustCommand("policy", "set", f.deadQueue(), "^"+f.deadQueue()+"$", "max-length=1,overflow=reject-publish")
	}
	if f.has("dead-unbound") {
		return declareLetterExchange(ch, f)
	}
	return nil
}

func (w *world) mend(f *flow) {
	if f.has("dead-full") {
		w.repeat("policy clear "+f.deadQueue(), "no policy", "not found")
	}
	if f.letterExchange() == "" {
		return
	}
	w.insist("the dead letters of "+f.name+" have a way", func(ctx context.Context) error {
		ch, err := w.operator(ctx).channel()
		if err != nil {
			return err
		}
		return errors.Join(declareLetterExchange(ch, f), ch.QueueBind(f.deadQueue(), "", f.letterExchange(), false, nil))
	})
}

// redrive offers what was kept from a flow to its place, which may still have no room.
func redrive(w *world, f *flow, _ time.Duration) {
	_, _ = w.command("queue", "redrive", topic.UndeliveredName, "-origin", f.name) // it may fail
}

// expectUnroutableKept publishes to a queue that does not exist, as a producer does whose consumer
// has not yet reconnected after a restore. The message stays until the end of the history.
func (w *world) expectUnroutableKept() {
	w.insist("an unroutable message is kept after the restore", func(ctx context.Context) error {
		w.dropUnroutable()
		ch, err := w.operator(ctx).confirmingChannel()
		if err != nil {
			return err
		}
		confirm, err := ch.PublishWithDeferredConfirm("", "missing", false, false, amqp.Publishing{})
		if err != nil {
			return err
		}
		if ok, err := confirm.WaitContext(ctx); !ok {
			return errors.Join(errors.New("the message is not confirmed"), err)
		}
		out, _ := w.command("queue", "redrive", topic.UndeliveredName, "-reason", "after_restore")
		if !strings.Contains(out, " 1 because it is gone") {
			return fmt.Errorf("a redrive prints: %s", out)
		}
		return nil
	})
}

// dropUnroutable drops the messages that were kept only because of a restore, such as those for a
// delay queue that had expired. If a reader is owed one, that reader's check fails.
func (w *world) dropUnroutable() {
	_, _ = w.command("queue", "drop-letters", topic.UndeliveredName, "-reason", "after_restore") // there may be no such queue
}

// sendKeptOn redrives until the readers stop, because a delayed message may find its queue full
// at any time. A full queue takes only a few messages from each redrive.
func (w *world) sendKeptOn() {
	if !slices.ContainsFunc(w.flows, keeps) {
		return
	}
	for _, f := range w.flows {
		w.mend(f)
	}
	w.readers.Go(func() {
		for ok := true; ok; ok = sleep(w.reading, time.Second) {
			_, _ = w.command("queue", "redrive", topic.UndeliveredName) // there may be no such queue
		}
	})
	w.await("stuck", 5*patience, "all that was kept is sent on", w.checkNothingKept)
}

func (w *world) checkNothingKept() error {
	w.dropUnroutable()
	out, err := w.command("topic", "show", topic.UndeliveredName)
	if text := strings.Join(strings.Fields(out), " "); strings.Contains(text, "log 0 records") || strings.Contains(text, "no topic or queue") {
		return nil
	}
	return errors.Join(fmt.Errorf("messages are kept: %s", out), err)
}

// checkKept is the equation of __undelivered: all that the queues have kept has left it again.
func (w *world) checkKept() error {
	var kept bounds
	for _, c := range w.ends {
		for why := range topic.Reasons {
			kept.least += c[why][topic.Kept].Load()
		}
	}
	if kept.most = kept.least; !w.countedSince.IsZero() {
		kept.most = math.MaxInt64 // it may have had messages at that time
	}
	own := w.ends[topic.UndeliveredName]
	return errors.Join(w.checkNothingKept(), kept.check("kept messages", own.sum(), own))
}
