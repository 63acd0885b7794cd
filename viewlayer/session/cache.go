package session

import "sync"

const (
	generationBytes = 16 << 20
	itemBytes       = 200 // memory overhead per item
)

// cache stores items by the block of offsets that they describe. It has two generations, and drops
// the older one when the newer one is full. The zero value is empty.
type cache[T any] struct {
	loading [16]sync.Mutex // by block

	mu          sync.RWMutex
	generations [2]map[location][]T // the newer one first
	bytes       int                 // size of the newer generation
}

func blockOf(at location) location { return location{at.shard, at.offset / blockRecords} }

// get returns a matching item of a block, and loads one if none is cached. If many sessions ask at
// once, one loads the item while the others wait.
func (c *cache[T]) get(at location, fits func(T) bool, load func() (_ T, bytes int, _ error)) (T, error) {
	if item, ok := c.find(at, fits); ok {
		return item, nil
	}
	loading := &c.loading[(uint64(at.shard)+uint64(blockOf(at).offset))%uint64(len(c.loading))]
	loading.Lock()
	defer loading.Unlock()
	if item, ok := c.find(at, fits); ok {
		return item, nil
	}
	item, bytes, err := load()
	if err == nil && fits(item) {
		c.add(at, item, bytes)
	}
	return item, err
}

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
