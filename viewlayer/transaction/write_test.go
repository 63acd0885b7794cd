package transaction

import (
	"testing"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/vfs"
)

// A write is checked first and committed later. If it counted after its transaction has ended, it
// would become part of the next one, or stay open for ever.
func TestAWriteFailsIfItsTransactionEndsBeforeItIsCommitted(t *testing.T) {
	for name, meanwhile := range map[string]func(*fixture, *Producer){
		"fenced":    func(f *fixture, p *Producer) { f.newProducer(p.ID) },
		"committed": func(f *fixture, p *Producer) { f.must(f.end(p, true)) },
		"aborted":   func(f *fixture, p *Producer) { f.must(f.end(p, false)) },
	} {
		t.Run(name, func(t *testing.T) {
			f := onDisk(t, vfs.NewMem())
			p := f.newProducer("a")
			f.must(f.write(p, f.events, 1))
			var known, fresh, offsets logstore.Txn
			f.must(f.Write(t.Context(), &known, *p, f.events, Implicit))
			f.must(f.Write(t.Context(), &fresh, *p, f.queue, Implicit))
			f.must(f.Offsets(t.Context(), *p, Implicit).Join(&offsets, []string{"offset"}))
			meanwhile(f, p)
			for _, late := range []logstore.Txn{known, fresh, offsets} {
				_, err := f.store.Commit(t.Context(), late)
				f.expectError(err, logstore.ErrConflict)
			}
		})
	}
}
