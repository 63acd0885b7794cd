package session

import "sync"

const (
	generationBytes = 16 << 20
	itemBytes       = 200 // what an item costs beside its content
)

// cache keeps items by the block of offsets that they describe. It has two generations, and drops
// the older one when the newer one is full. The zero value is empty.
type cache[T any] struct {
	mu          sync.RWMutex
	generations [2]map[location][]T // the newer one first
	bytes       int                 // of the newer one
}

func blockOf(at location) location { return location{at.shard, at.offset / blockRecords} }

func (c *cache[T]) find(at location, fits func(T) bool) (_ T, found bool) {
	c.mu.RLock()
	defer c.mu.RUnlock()
	for _, g := range c.generations {
		items := g[blockOf(at)]
		for i := len(items) - 1; i >= 0; i-- {
			if fits(items[i]) {
				return items[i], true
			}
		}
	}
	return
}

func (c *cache[T]) add(at location, item T, bytes int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.generations[0] == nil || c.bytes >= generationBytes {
		c.turn()
	}
	c.generations[0][blockOf(at)] = append(c.generations[0][blockOf(at)], item)
	c.bytes += itemBytes + bytes
}

// age drops the older generation.
func (c *cache[T]) age() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.turn()
}

func (c *cache[T]) turn() {
	c.generations, c.bytes = [2]map[location][]T{{}, c.generations[0]}, 0
}
