package transaction

import (
	"testing"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/logtest"
	"github.com/polylog-broker/polylog/logstore/seed"
	"github.com/polylog-broker/polylog/logstore/vfs"
)

func TestALaggingNodeDoesNotRefuseANewProducer(t *testing.T) {
	t.Parallel()
	for name, request := range map[string]func(*fixture, *Producer) error{
		"add": func(f *fixture, p *Producer) error { return f.Add(f.t.Context(), *p, []Partition{f.queue}) },
		"write": func(f *fixture, p *Producer) error {
			return f.Write(f.t.Context(), new(logstore.Txn), *p, f.events, Implicit)
		},
		"end": func(f *fixture, p *Producer) error { return f.end(p, true) },
	} {
		t.Run(name, func(t *testing.T) {
			order := logtest.New()
			seat := order.Node()
			ahead := newFixture(t, logstore.Options{Dir: "log", FS: vfs.NewMem(), Sequencer: order})
			behind := newFixture(t, logstore.Options{Dir: "log", FS: vfs.NewMem(), Sequencer: seat})
			seat.Hold()
			defer seat.Release()
			p := ahead.newProducer("p")
			ahead.must(ahead.write(p, ahead.events, 1))

			before, answer := order.Len(), make(chan error, 1)
			go func() { answer <- request(behind, p) }()
			seed.Await(t, "the node asks the log, or answers", func() bool { return order.Len()+len(answer) > before })
			seat.Release()
			behind.must(<-answer)
		})
	}
}
