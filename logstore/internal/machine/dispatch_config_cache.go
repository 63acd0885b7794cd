package machine

import "strings"

// Checking a dispatch config's guards takes a lookup for each, which is half of the cost of
// dispatch on append a message. The state therefore remembers the dispatch configs that it has
// found open, until a key changes that could be a guard's. The cache changes no result, so it is
// not part of the format.

// keyGroups counts the changes of keys, grouped by the first two bytes of the key. The keys that
// change with every message begin differently from the keys of guards.
type keyGroups [dispatchConfigGroup + 1]uint64

// dispatchConfigGroup is an extra group for the dispatch configs' own keys, which begin like the
// keys of registrations.
const dispatchConfigGroup = 1 << 14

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
		if strings.HasPrefix(key, DispatchConfigPrefix) {
			g[dispatchConfigGroup]++
		}
	}
}

func (g *keyGroups) sum(groups []uint16) (changes uint64) {
	for _, group := range groups {
		changes += g[group]
	}
	return changes
}

// cachedDispatchConfig is a dispatch config whose guards held when the groups of their keys had
// this many changes.
type cachedDispatchConfig struct {
	DispatchConfig
	groups  []uint16
	changes uint64

	turnKey, registrationPrefix, requestPrefix string
}

// openDispatchConfigCached is like OpenDispatchConfig, but changes the cache, so it must not run
// beside readers.
func (st *State) openDispatchConfigCached(sh Shard) (*cachedDispatchConfig, bool) {
	if c := st.dispatchConfigs[sh]; c != nil && c.changes == st.KV.changes.sum(c.groups) {
		return c, st.hasShards(sh, c.Receipts)
	}
	delete(st.dispatchConfigs, sh)
	value, _ := st.KV.Get(DispatchKey(DispatchConfigPrefix, sh, ""))
	groups, isCacheable := []uint16{dispatchConfigGroup}, true
	d, isOpen := st.checkDispatchConfig(value, func(key string) {
		group, ok := groupOf(key)
		groups, isCacheable = append(groups, group), isCacheable && ok
	})
	if !isOpen || !st.hasShards(sh, d.Receipts) {
		return nil, false
	}
	c := &cachedDispatchConfig{
		DispatchConfig: d, groups: groups,
		turnKey: DispatchKey(TurnPrefix, sh, ""), registrationPrefix: DispatchKey(RegistrationPrefix, sh, ""), requestPrefix: DispatchKey(RequestPrefix, sh, ""),
	}
	if isCacheable {
		if st.dispatchConfigs == nil {
			st.dispatchConfigs, st.KV.changes = map[Shard]*cachedDispatchConfig{}, new(keyGroups)
		}
		st.dispatchConfigs[sh], c.changes = c, st.KV.changes.sum(groups)
	}
	return c, true
}
