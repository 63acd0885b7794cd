package schema

import (
	"testing"
	"testing/synctest"

	"github.com/polylog-broker/polylog/logstore"
)

// An id that a power loss took back would be given to another schema.
func TestASchemaIsDurableWhenItsIDIsAnswered(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		f := open(t, logstore.Options{})
		f.add("subject", avroRecord(""))
		if s := f.r.Store; s.DurableSeq() < s.LastSeq() {
			t.Errorf("%d of %d transactions are durable", s.DurableSeq(), s.LastSeq())
		}
	})
}
