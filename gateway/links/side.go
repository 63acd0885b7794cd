package links

import (
	"bytes"
	"context"
	"fmt"
	"time"

	"github.com/polylog-broker/polylog/viewlayer/exchange"
	"github.com/polylog-broker/polylog/viewlayer/message"
	"github.com/polylog-broker/polylog/viewlayer/queue"
)

// side is a vhost of this broker or of a remote one. Its topology methods are safe for concurrent
// use, and ignore the namespace of their arguments.
type side interface {
	uri() uri
	isLocal() bool
	clusterName() string

	hasQueue(ctx context.Context, name string) (bool, error)
	declareQueue(ctx context.Context, d queue.Declaration) error
	// deleteQueue deletes a queue. With ifIdle, it fails for a queue that has messages or consumers.
	deleteQueue(ctx context.Context, name string, ifIdle bool) error
	hasReady(name string) bool // also false if the answer is unknown
	hasExchange(ctx context.Context, name string) (bool, error)
	declareExchange(ctx context.Context, d exchange.Declaration) error
	deleteExchange(ctx context.Context, name string) error
	bind(ctx context.Context, b exchange.Binding) error
	unbind(ctx context.Context, b exchange.Binding) error

	target(a *attempt) (target, error)
	// carry passes a queue's messages to the attempt. It returns nil when ctx has ended.
	carry(ctx context.Context, a *attempt, queue string) error
}

type target interface {
	// store completes the first n messages with attempt.commit or attempt.keep. It returns an error if
	// it completed none.
	store(ctx context.Context, held []*heldMessage) (n int, err error)
	// blocker returns why the target would refuse any message now, if that is known.
	blocker(ctx context.Context) error
}

func (a *attempt) targetAt(s side) error {
	t, err := s.target(a)
	if err == nil {
		a.target = t
	}
	return err
}

// ensureQueue declares a queue if it is missing. An existing queue is accepted whatever its
// arguments.
func ensureQueue(ctx context.Context, s side, name string, arguments message.Table, isPredeclared bool) error {
	has, err := s.hasQueue(ctx, name)
	switch {
	case err != nil || has:
		return err
	case isPredeclared:
		return fmt.Errorf("%s has no queue '%s'", placeOf(s), name)
	}
	return s.declareQueue(ctx, queue.Declaration{Name: name, Durable: true, Arguments: arguments})
}

// rebindEvery is the minimum interval between renewals of the bindings at a remote source.
const rebindEvery = 10 * time.Second

// keepBound periodically recreates a source's bindings. Deleting an exchange removes its bindings,
// and consumers are not notified of that.
func (a *attempt) keepBound(ctx context.Context, from side, bind func() error) error {
	var stamp []byte
	for due := time.Now().Add(rebindEvery); a.awaitLook(ctx); {
		now, began := a.b.Router.Stamp(), time.Now()
		if from.isLocal() && bytes.Equal(stamp, now) || !from.isLocal() && began.Before(due) {
			continue
		}
		if err := bind(); err != nil {
			return err
		}
		stamp, due = now, began.Add(max(rebindEvery, 20*time.Since(began)))
	}
	return nil
}

func requireExchange(ctx context.Context, s side, name string) error {
	has, err := s.hasExchange(ctx, name)
	if err == nil && !has {
		return fmt.Errorf("%s has no exchange '%s'", placeOf(s), name)
	}
	return err
}

func placeOf(s side) string {
	if s.isLocal() {
		return "vhost '" + s.uri().vhost + "'"
	}
	return s.uri().shown
}
