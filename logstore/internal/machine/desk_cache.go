package machine

import "strings"

// Checking a desk's guards takes a lookup for each, which is half of the cost of dealing a message.
// The state therefore remembers the desks that it has found open, until a key changes that could be
// a guard's. The cache changes no result, so it is not part of the format.

// keyGroups counts the changes of keys, grouped by the first two bytes of the key. The keys that
// change with every message begin differently from the keys of guards.
type keyGroups [deskGroup + 1]uint64

// deskGroup is an extra group for the desks' own keys, which begin like the keys of seats.
const deskGroup = 1 << 14

// groupOf returns the group of a key. A shorter key or prefix than two bytes has none.
func groupOf(key string) (group uint16, ok bool) {
	if len(key) < 2 {
		return 0, false
	}
	return uint16(key[0]&0x7f)<<7 | uint16(key[1]&0x7f), true
}

func (g *keyGroups) note(key string) {
	if group, ok := groupOf(key); ok && g != nil {
		g[group]++
		if strings.HasPrefix(key, DeskPrefix) {
			g[deskGroup]++
		}
	}
}

func (g *keyGroups) sum(groups []uint16) (changes uint64) {
	for _, group := range groups {
		changes += g[group]
	}
	return changes
}

// cachedDesk is a desk whose guards held when the groups of their keys had this many changes.
type cachedDesk struct {
	Desk
	groups  []uint16
	changes uint64

	turnKey, seatPrefix, requestPrefix string
}

// openDeskCached is like OpenDesk, but changes the cache, so it must not run beside readers.
func (st *State) openDeskCached(sh Shard) (*cachedDesk, bool) {
	if c := st.desks[sh]; c != nil && c.changes == st.KV.changes.sum(c.groups) {
		return c, st.hasShards(sh, c.Receipts)
	}
	delete(st.desks, sh)
	value, _ := st.KV.Get(DealKey(DeskPrefix, sh, ""))
	groups, isCacheable := []uint16{deskGroup}, true
	d, isOpen := st.checkDesk(value, func(key string) {
		group, ok := groupOf(key)
		groups, isCacheable = append(groups, group), isCacheable && ok
	})
	if !isOpen || !st.hasShards(sh, d.Receipts) {
		return nil, false
	}
	c := &cachedDesk{
		Desk: d, groups: groups,
		turnKey: DealKey(TurnPrefix, sh, ""), seatPrefix: DealKey(SeatPrefix, sh, ""), requestPrefix: DealKey(RequestPrefix, sh, ""),
	}
	if isCacheable {
		if st.desks == nil {
			st.desks, st.KV.changes = map[Shard]*cachedDesk{}, new(keyGroups)
		}
		st.desks[sh], c.changes = c, st.KV.changes.sum(groups)
	}
	return c, true
}
