package links

import (
	"bytes"
	"testing"
)

func TestClonesStayValidWhileOtherBatchesReuseArenas(t *testing.T) {
	body := func(batch, i int) []byte { return bytes.Repeat([]byte{byte(batch), byte(i)}, 10*i) }
	fill := func(batch int) (a *arena, clones [][]byte) {
		a = newArena(arenaKeptMax)
		for i := range 20 + batch {
			a.reserve(15*i + 1) // the estimate may be too low
			clones = append(clones, a.clone(body(batch, i)))
		}
		return a, clones
	}
	stored, clones := fill(0)
	for batch := range 10 {
		next, nextClones := fill(batch + 1)
		for i, c := range clones {
			if c == nil || !bytes.Equal(c, body(batch, i)) {
				t.Fatalf("message %d of batch %d is %#v", i, batch, c)
			}
		}
		stored.release()
		stored, clones = next, nextClones
	}
	if stored.clone(nil) != nil {
		t.Error("a null value has become an empty one")
	}
}
