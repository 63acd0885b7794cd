package recent

import (
	"context"
	"encoding/binary"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/viewlayer/internal/prefix"
	"github.com/polylog-broker/polylog/viewlayer/internal/stored"
)

// A producer that has switched to Kafka never refills the memory, so each node stores a snapshot.
// It has one key for each exchange: the prefix, the vhost and the exchange with their lengths, and
// the node. The value is a version byte, and for each entry the time, Omitted as a number, the
// routing key, the user and the content type.

const (
	snapshotPrefix  = "published/"
	snapshotVersion = 1

	savePause = 20 * time.Second
	// refreshMax is how stale a stored time may become. A newer time alone rarely justifies a write.
	refreshMax = time.Hour
	// storedParts gives a stored key a part of the erasure deadline. The log needs the rest.
	storedParts = 8
	// saveBytes limits a transaction's size, so that saving a full memory does not delay the
	// publishers' commits.
	saveBytes = 256 << 10
)

type snapshot struct {
	place
	node    string
	raw     []byte
	entries []Publish
}

func vhostPrefix(vhost string) string {
	return string(stored.AppendText([]byte(snapshotPrefix+"\x01"), vhost))
}

func (s *snapshot) key() string {
	return string(stored.AppendText([]byte(vhostPrefix(s.vhost)), s.exchange)) + s.node
}

// snapshots returns the stored snapshots of a vhost, or of all. An unreadable one has no entries.
func (m *Memory) snapshots(vhost string) (all []*snapshot) {
	from := snapshotPrefix
	if vhost != "" {
		from = vhostPrefix(vhost)
	}
	m.store.Scan(from, func(key string, raw []byte) bool {
		k := stored.Read(key, []byte(key[len(snapshotPrefix):]), snapshotVersion)
		s := &snapshot{place: place{k.Text(), k.Text()}, node: string(k.Rest()), raw: raw}
		r := stored.Read(key, raw, snapshotVersion)
		for n := r.Uvarint(); n > 0 && r.OK(); n-- {
			s.entries = append(s.entries, Publish{
				Vhost: s.vhost, Exchange: s.exchange,
				Last: r.Varint(), Omitted: r.Uvarint() == 1, Key: []byte(r.Text()), User: r.Text(), ContentType: r.Text(),
			})
		}
		if r.End() != nil {
			s.entries = nil
		}
		if k.OK() {
			all = append(all, s)
		}
		return true
	})
	return all
}

func encode(entries []Publish) []byte {
	b := binary.AppendUvarint([]byte{snapshotVersion}, uint64(len(entries)))
	for _, p := range entries {
		var omitted byte
		if p.Omitted {
			omitted = 1
		}
		b = append(binary.AppendVarint(b, p.Last), omitted)
		b = stored.AppendText(stored.AppendText(stored.AppendText(b, p.Key), p.User), p.ContentType)
	}
	return b
}

// Surroundings tells Save what exists.
type Surroundings struct {
	HasVhost    func(name string) bool
	HasExchange func(vhost, name string) bool
	HasTopic    func(vhost, name string) bool
	// Replaces reports whether this node expires the snapshot of another node that is offline.
	Replaces func(node string) bool
}

// Save adopts this node's snapshot, drops what has expired, and stores what has changed. It returns
// when it is due again.
func (m *Memory) Save(ctx context.Context, world Surroundings) (time.Duration, error) {
	pause, oldest := min(savePause, m.life(storedParts)/2), m.oldest(storedParts)
	old, wanted := m.snapshots(""), map[string][]Publish{}
	for _, s := range old {
		if s.node == m.node {
			for _, p := range since(oldest, slices.Clone(s.entries)) {
				m.add(p)
			}
		} else if world.HasVhost(s.vhost) {
			wanted[s.key()] = since(oldest, slices.Clone(s.entries))
		}
	}
	// A deleted exchange's keys tell which exchange a topic has replaced, if it is named like them.
	isCrowded := m.total.Load() > totalMax/2
	m.forgetWhere(func(x *exchange) bool {
		return !world.HasVhost(x.vhost) || !world.HasExchange(x.vhost, x.exchange) && (isCrowded || !x.namesTopic(world))
	})
	known := map[string]*snapshot{}
	for _, s := range old {
		if s.node == m.node || world.Replaces(s.node) {
			known[s.key()] = s
		}
	}
	own := since(oldest, m.Own(""))
	slices.SortFunc(own, compare)
	for _, p := range own {
		s := &snapshot{place: place{p.Vhost, p.Exchange}, node: m.node}
		key := s.key()
		wanted[key] = append(wanted[key], p)
		if known[key] == nil {
			known[key] = s
		}
	}
	return pause, m.write(ctx, known, wanted)
}

// namesTopic reports whether a topic is named like the exchange or one of its keys.
func (x *exchange) namesTopic(world Surroundings) bool {
	names := slices.AppendSeq([]string{x.exchange}, maps.Keys(*x.keys.Load()))
	return slices.ContainsFunc(names, func(name string) bool { return world.HasTopic(x.vhost, name) })
}

// forgetWhere calls its predicate without the lock, because that acquires other locks.
func (m *Memory) forgetWhere(isUnwanted func(*exchange) bool) {
	m.mu.RLock()
	unwanted := maps.Clone(m.exchanges)
	m.mu.RUnlock()
	maps.DeleteFunc(unwanted, func(_ place, x *exchange) bool { return !isUnwanted(x) })
	m.sweep(func(at place) bool { return unwanted[at] != nil })
}

func (m *Memory) write(ctx context.Context, known map[string]*snapshot, wanted map[string][]Publish) error {
	refresh := int64(min(refreshMax, m.life(storedParts)/4) / time.Second)
	isCurrent := func(old, p Publish) bool {
		return compare(old, p) == 0 && p.Last-old.Last <= refresh && (old.ContentType != "" || p.ContentType == "")
	}
	txn, bytes, grows, left := logstore.Txn{}, 0, false, len(known)
	for key, s := range known {
		if entries := wanted[key]; len(entries) == 0 || !slices.EqualFunc(s.entries, entries, isCurrent) {
			op := logstore.Remove(key)
			if len(entries) > 0 {
				value := encode(entries)
				op, bytes = logstore.Put(key, value), bytes+len(value)
				grows = grows || len(value) > len(s.raw)
			}
			txn.If, txn.Do = append(txn.If, logstore.KeyUnchanged(key, s.raw)), append(txn.Do, op)
			bytes += 2*len(key) + len(s.raw) + 256
		}
		if left--; bytes > saveBytes || left == 0 && bytes > 0 {
			txn.Wait, txn.FreesSpace = logstore.Relaxed, !grows // erasure must continue when the disk is full
			// After a conflict, such as with the deletion of a vhost, the next call starts again.
			if _, err := m.store.Commit(ctx, txn); err != nil && !errors.Is(err, logstore.ErrConflict) {
				return err
			}
			txn, bytes, grows = logstore.Txn{}, 0, false
		}
	}
	return nil
}

// DeleteVhost removes the snapshots of all nodes for a vhost, while the condition holds.
func (m *Memory) DeleteVhost(ctx context.Context, vhost string, only logstore.Condition) error {
	defer m.Forget(vhost)
	return prefix.Remove(ctx, m.store, vhostPrefix(vhost), only, nil)
}
