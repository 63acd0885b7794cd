package budget

import (
	"bytes"
	"sync"
	"testing"
)

func TestSparesFitAndKeepTheirBytesWhenTheyGrow(t *testing.T) {
	var b, want []byte
	for n := 1; n < 20<<20; n += n/7 + 1 {
		b = Regrow(b, n)
		if !bytes.Equal(b, want) || cap(b) < n || cap(b) > n+n/4 {
			t.Fatalf("a buffer for %d bytes has room for %d, and %d of %d bytes", n, cap(b), len(b), len(want))
		}
		b, want = append(b, byte(n)), append(want, byte(n))
		Recycle(make([]byte, n+1)) // a foreign size must not get into a pool
	}
}

func TestEachPoolHasBuffersOfOneSize(t *testing.T) {
	t.Parallel()
	sizes := map[*sync.Pool]int{}
	for kib := 4; kib <= 16<<10; kib++ {
		for _, n := range []int{kib<<10 - 1, kib << 10, kib<<10 + 1} {
			size, pool := spareClass(n)
			if size < n || size > n+n/4 || pool != nil && sizes[pool] != 0 && sizes[pool] != size {
				t.Fatalf("%d bytes get a buffer of %d, from the pool for %d", n, size, sizes[pool])
			}
			sizes[pool] = size
		}
	}
	if delete(sizes, nil); len(sizes) != len(spares) {
		t.Errorf("%d of %d pools are used", len(sizes), len(spares))
	}
}
