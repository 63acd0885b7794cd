package stream

import (
	"bytes"
	"testing"
)

func TestSparesFitAndKeepTheirBytesWhenTheyGrow(t *testing.T) {
	var b, want []byte
	for n := 1; n < 6<<20; n += n/7 + 1 {
		b = Regrow(b, n)
		if !bytes.Equal(b, want) || cap(b) < n || cap(b) > n+n/4 {
			t.Fatalf("a buffer for %d bytes has room for %d, and %d of %d bytes", n, cap(b), len(b), len(want))
		}
		b, want = append(b, byte(n)), append(want, byte(n))
		Recycle(make([]byte, n+1)) // a foreign size must not get into a pool
	}
}
