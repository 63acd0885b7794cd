package producer

import (
	"errors"
	"reflect"
	"testing"

	"github.com/polylog-broker/polylog/viewlayer/internal/stored"
)

// Any bytes are either refused with their key, or read as a state that survives its encoding.
func FuzzState(f *testing.F) {
	f.Add((&producerState{epoch: 3, at: 4, batches: []batchRange{{0, 1<<31 - 1, 0}, {0, 5, 1 << 62}}}).encode())
	f.Add((&producerIDs{next: 5}).encode())
	f.Fuzz(func(t *testing.T, b []byte) {
		parseProducer(producerPrefix + string(b))
		s, err := decodeProducer("k", b)
		if bad, ok := errors.AsType[*stored.CorruptValueError](err); ok && bad.Key == "k" {
			return
		}
		if again, e := decodeProducer("k", s.encode()); err != nil || e != nil || !reflect.DeepEqual(again, s) {
			t.Errorf("%+v (%v) is read again as %+v (%v)", s, err, again, e)
		}
	})
}
