package queue

import (
	"context"
	"errors"
	"testing"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/viewlayer/message"
	"github.com/polylog-broker/polylog/viewlayer/publish"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// Each caller provisional claims "a" and "b" to a queue that has room for one message, and dead-letters what it
// refuses.
func TestWhatEachCallerDoesWithARefusal(t *testing.T) {
	t.Parallel()
	messages := []message.Published{{Body: []byte("a")}, {Body: []byte("b")}}
	choosing := func(c publish.Choice) func(context.Context, *stand, *publish.WriteBatch) error {
		return func(ctx context.Context, s *stand, g *publish.WriteBatch) error {
			return g.Store(ctx, s.store, publish.Plan{OnRefusal: c.Always})
		}
	}
	for name, c := range map[string]struct {
		store               func(context.Context, *stand, *publish.WriteBatch) error
		fails               bool
		stored, deadLetters int64
	}{
		"a publisher with confirms": {func(ctx context.Context, s *stand, g *publish.WriteBatch) error {
			return g.Commit(ctx, s.store, logstore.Txn{})
		}, false, 1, 1},
		"an AMQP transaction": {func(ctx context.Context, s *stand, g *publish.WriteBatch) error {
			return s.holder("h").Commit(ctx, nil, nil, g)
		}, true, 0, 0},
		"an import": {func(ctx context.Context, s *stand, _ *publish.WriteBatch) error {
			_, err := publish.ImportToQueue(ctx, s.store, s.v, s.find("q").t, [16]byte{1}, messages, s.clock.Load())
			return err
		}, false, 1, 0},
		"all or none":   {choosing(publish.StoreNone), true, 0, 1},
		"another try":   {choosing(publish.TryLater), true, 0, 0},
		"all that fits": {choosing(publish.StoreOthers), false, 1, 1},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := newStand(t)
			s.declare("dead")
			s.declare("q", "x-max-length", 1, "x-overflow", "reject-publish-dlx", "x-dead-letter-exchange", "", "x-dead-letter-routing-key", "dead")
			g := &publish.WriteBatch{Log: s.store, Gate: s.v}
			for i := range messages {
				s.check(g.Add([]*topic.Topic{s.find("q").t}, &messages[i], s.clock.Load()))
			}
			err := c.store(t.Context(), s, g)
			if errors.As(err, new(*publish.OverflowError)) != c.fails || err != nil && !c.fails {
				t.Errorf("the error is %v", err)
			}
			s.check(s.store.AwaitDurable(t.Context()))
			if stored, deadLetters := s.ready("q"), s.ready("dead"); stored != c.stored || deadLetters != c.deadLetters {
				t.Errorf("%d messages and %d dead letters, want %d and %d", stored, deadLetters, c.stored, c.deadLetters)
			}
		})
	}
}
