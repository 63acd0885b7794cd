package schema

import (
	"crypto/sha256"
	"fmt"
	"testing"

	"github.com/polylog-broker/polylog/viewlayer/internal/format"
)

// hundredth is a parsed schema of which a hundred fill the cache.
type hundredth struct{ format.Schema }

func (hundredth) Size() int { return cacheBytes / 100 }

func TestFullCacheKeepsTheSchemasInUse(t *testing.T) {
	t.Parallel()
	c, parsed := newCache(func() {}), map[string]int{}
	use := func(name string) {
		_, err := c.get(t.Context(), c.stored, sha256.Sum256([]byte(name)), func() (format.Schema, error) {
			parsed[name]++
			return hundredth{}, nil
		})
		if err != nil || c.bytes > cacheBytes {
			t.Fatalf("%v, with %d bytes", err, c.bytes)
		}
	}
	for round := range 300 {
		use(fmt.Sprint("once ", round))
		for i := range 50 {
			use(fmt.Sprint("busy ", i))
		}
	}
	for name, times := range parsed {
		if times != 1 {
			t.Errorf("%s was parsed %d times", name, times)
		}
	}
}
