package record

import (
	"reflect"
	"testing"
)

func TestCopyOfARecordSharesNoMemoryWithIt(t *testing.T) {
	for _, fields := range [][3][]byte{{[]byte("key"), []byte("value"), []byte("headers")}, {nil, {}, nil}, {{}, nil, {}}} {
		r := Record{OffsetDelta: 3, Key: fields[0], Value: fields[1], headers: fields[2], headerCount: 1}
		copied, space := r.CopyTo(nil)
		if !reflect.DeepEqual(copied, r) || len(space) != r.CopyLen() {
			t.Errorf("the copy of %+v is %+v, in %d bytes", r, copied, len(space))
		}
		for _, field := range fields {
			clear(field)
		}
		if got := string(copied.Key) + string(copied.Value) + string(copied.headers); got != "" && got != "keyvalueheaders" {
			t.Errorf("the copy has changed to %q", got)
		}
	}
}
