package exchange

import (
	"errors"
	"testing"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/logtest"
	"github.com/polylog-broker/polylog/logstore/seed"
	"github.com/polylog-broker/polylog/logstore/vfs"
)

func TestALaggingNodeAnswersByWhatAnotherHasDeclared(t *testing.T) {
	t.Parallel()
	ctx, b := t.Context(), Binding{Namespace: "/", Source: "x", Destination: "q"}
	for name, isRight := range map[string]func(*stand) bool{
		"check":         func(s *stand) bool { return s.Check(ctx, "/", "x") == nil },
		"check binding": func(s *stand) bool { return s.CheckBinding(ctx, b) == nil },
		"bind":          func(s *stand) bool { return s.Bind(ctx, b) == nil },
		"unbind": func(s *stand) bool {
			return errors.Join(s.Unbind(ctx, b), s.store.CatchUp(ctx), s.Delete(ctx, "/", "x", true)) == nil
		},
		"delete": func(s *stand) bool { return errors.As(s.Delete(ctx, "/", "x", true), new(*InUseError)) },
	} {
		t.Run(name, func(t *testing.T) {
			order := logtest.New()
			seat, ahead, behind := order.Node(), &stand{t: t}, &stand{t: t}
			open := func(s *stand, o *logtest.Order) {
				store, err := logstore.Open(logstore.Options{Dir: "log", FS: vfs.NewMem(), Sequencer: o})
				s.must(err)
				t.Cleanup(func() { store.Close() })
				s.Router, err = Open(ctx, Options{Topics: ahead.catalog(store), NewID: ahead.nextID, Logger: seed.Logger(t.Logf)})
				s.must(err)
			}
			open(ahead, order)
			open(behind, seat)
			seat.Hold()
			defer seat.Release()
			ahead.queue("q")
			ahead.declare("x", Fanout)
			ahead.must(ahead.Bind(ctx, b))

			before, answer := order.Len(), make(chan bool, 1)
			go func() { answer <- isRight(behind) }()
			seed.Await(t, "the node asks the log, or answers", func() bool { return order.Len()+len(answer) > before })
			seat.Release()
			if !<-answer {
				t.Error("the node has answered by its old state")
			}
		})
	}
}
