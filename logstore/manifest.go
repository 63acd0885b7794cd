package logstore

import (
	"context"
	"encoding/binary"
	"fmt"
	"strings"

	"github.com/polylog-broker/polylog/logstore/internal/machine"
	"github.com/polylog-broker/polylog/logstore/object"
	"github.com/polylog-broker/polylog/logstore/record"
)

const localStartPrefix = ManifestPrefix + "f/"

// RemoteObject is a manifest entry. It describes a bucket object that holds an offset range of one
// shard. Store.EachPacked describes a batch of a pack in the same way.
type RemoteObject struct {
	Shard Shard
	Range
	Name    string
	Size    int64 // object size in bytes
	Bytes   int64 // total size of the batches
	Records int64 // number of records
	MaxTime int64 // the newest timestamp, in Unix milliseconds
	// Dead means that all the object's records are deleted or its shard was dropped. A dead object
	// never becomes live again.
	Dead bool

	info   object.Info
	values int64       // see valueBytes
	ref    *record.Ref // nil unless it is a batch of a pack
}

func remoteObject(name string, info object.Info, values int64) RemoteObject {
	return RemoteObject{
		Shard: Shard(info.Shard), Range: Range{From: info.First, To: info.Next}, Name: name,
		Size: info.Size, Bytes: info.Bytes, Records: info.Records, MaxTime: info.MaxTime, info: info, values: values,
	}
}

func localStartKey(sh Shard) string { return localStartPrefix + machine.BigEndian(uint64(sh)) }

func objectKey(sh Shard, end int64) string {
	return machine.ObjectPrefix + machine.BigEndian(uint64(sh)) + machine.BigEndian(uint64(end))
}

// entry returns the operations that add the object to the manifest and raise the shard's local
// start offset to the object's end.
func (o *RemoteObject) entry() []Op {
	return []Op{
		Touch(o.Shard), // fails if the shard is dropped
		Put(objectKey(o.Shard, o.To), append(binary.AppendVarint(o.info.Append(nil), o.values), o.Name...)),
		Put(localStartKey(o.Shard), []byte(machine.BigEndian(uint64(o.To)))),
	}
}

// parseObject decodes a manifest entry. ok is false for any other key or a malformed value, so
// those never cause local records to be dropped.
func parseObject(key string, value []byte) (o RemoteObject, ok bool) {
	if !strings.HasPrefix(key, machine.ObjectPrefix) {
		return o, false
	}
	info, rest, err := object.ParseInfo(value)
	values, n := binary.Varint(rest)
	if err != nil || n <= 0 || key != objectKey(Shard(info.Shard), info.Next) {
		return o, false
	}
	return remoteObject(string(rest[n:]), info, values), true
}

func parseLocalStart(value []byte) int64 {
	if len(value) != 8 {
		return 0
	}
	return int64(binary.BigEndian.Uint64(value))
}

// objectsFrom calls f for the shard's objects that end after the offset, until f returns false.
func (st *state) objectsFrom(sh Shard, offset int64, f func(RemoteObject) bool) {
	if st.Uploads == 0 {
		return
	}
	from := objectKey(sh, offset+1)
	st.KV.Map.Ascend(from, func(key string, value []byte) bool {
		if !strings.HasPrefix(key, from[:len(from)-8]) {
			return false
		}
		o, ok := parseObject(key, value)
		return !ok || f(o)
	})
}

func (st *state) objectAt(sh Shard, offset int64) (found *RemoteObject) {
	st.objectsFrom(sh, offset, func(o RemoteObject) bool {
		if o.From <= offset {
			found = &o
		}
		return false
	})
	return found
}

// allObjects calls f for each entry of the manifest, by shard and offset.
func (st *state) allObjects(f func(RemoteObject)) {
	st.KV.Scan(machine.ObjectPrefix, func(key string, value []byte) bool {
		if o, ok := parseObject(key, value); ok {
			f(o)
		}
		return true
	})
}

// remoteRecords counts the live offsets covered by bucket objects or pack marks.
func (st *state) remoteRecords() (n int64) {
	st.allObjects(func(o RemoteObject) { n += st.LiveIn(o.Shard, o.Range) })
	for _, m := range st.packMarks(machine.PackMarkPrefix) {
		n += st.unmergedIn(m)
	}
	return n
}

// outsideObjects calls f for the parts of a range that are not in any bucket object.
func (st *state) outsideObjects(sh Shard, r Range, f func(Range)) {
	st.objectsFrom(sh, r.From, func(o RemoteObject) bool {
		if end := min(o.From, r.To); r.From < end {
			f(Range{From: r.From, To: end})
		}
		r.From = max(r.From, o.To)
		return r.From < r.To
	})
	if r.From < r.To {
		f(r)
	}
}

// Floor returns the shard's local start offset, below which its live records are in objects, or 0.
// Records above it may be in packs; see LocalFrom.
func (s *Store) Floor(sh Shard) int64 {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return s.st.localStart(sh)
}

// FloorUnchanged returns a condition that holds until the shard's local start offset moves.
func (s *Store) FloorUnchanged(sh Shard) Condition {
	value, _ := s.Get(localStartKey(sh))
	return KeyUnchanged(localStartKey(sh), value)
}

func (st *state) localStart(sh Shard) int64 {
	if st.Uploads == 0 {
		return 0
	}
	value, _ := st.KV.Get(localStartKey(sh))
	return parseLocalStart(value)
}

// objectsAtOnce is how many entries are read under the lock. A shard may have a million.
const objectsAtOnce = 256

// eachObject calls f, with the store's lock held, for the objects that overlap r.
func (s *Store) eachObject(sh Shard, r Range, f func(RemoteObject)) {
	for n := objectsAtOnce; n == objectsAtOnce; {
		n = 0
		s.mu.RLock()
		s.st.objectsFrom(sh, r.From, func(o RemoteObject) bool {
			if o.From >= r.To {
				return false
			}
			f(o)
			r.From, n = o.To, n+1
			return n < objectsAtOnce
		})
		s.mu.RUnlock()
	}
}

// AllObjects returns a consistent snapshot of the manifest, sorted by shard and offset. An entry
// outlasts its records and its shard, until ForgetObjects removes it.
func (s *Store) AllObjects() (objects []RemoteObject) {
	st := s.Moment().st
	st.allObjects(func(o RemoteObject) {
		o.Dead = st.LiveIn(o.Shard, o.Range) == 0
		objects = append(objects, o)
	})
	return objects
}

// RemoteValueBytes estimates the total value size of the live, offloaded records in r. Each object
// is prorated by record count, and compressed batches count at their stored size. It reads only the
// manifest.
func (s *Store) RemoteValueBytes(sh Shard, r Range) (bytes int64) {
	s.eachObject(sh, r, func(o RemoteObject) {
		live := s.st.LiveIn(sh, Range{From: max(o.From, r.From), To: min(o.To, r.To)})
		bytes += o.values * min(live, o.Records) / max(o.Records, 1)
	})
	return bytes
}

func (st *state) liveBytesOf(o *RemoteObject) int64 {
	live := st.LiveIn(o.Shard, o.Range)
	if live == 0 {
		return 0
	}
	return max(1, o.Bytes*min(live, o.Records)/max(o.Records, 1))
}

// ForgetObjects removes dead objects from the manifest, atomically with the transaction passed in.
// Removing a shard's last object also removes its local start offset. The error is an *InvalidError
// if an object has a live record, or else that of Commit.
func (s *Store) ForgetObjects(ctx context.Context, objects []RemoteObject, with Txn) error {
	st := s.Moment().st
	t := Txn{Wait: with.Wait, FreesSpace: true}
	t.If, t.Do = append(t.If, with.If...), append(t.Do, with.Do...)
	leaving := map[string]bool{}
	for _, o := range objects {
		key := objectKey(o.Shard, o.To)
		value, _ := st.KV.Get(key)
		entered, ok := parseObject(key, value)
		if !ok || entered.Name != o.Name {
			continue
		}
		if st.LiveIn(o.Shard, entered.Range) > 0 {
			return &InvalidError{fmt.Sprintf("cannot remove object %s from the manifest: it has live records", o.Name)}
		}
		leaving[key] = true
		t.If, t.Do = append(t.If, KeyIs(key, value)), append(t.Do, Remove(key))
	}
	seen := map[Shard]bool{}
	for _, o := range objects {
		if seen[o.Shard] {
			continue
		}
		seen[o.Shard] = true
		emptied := true
		st.objectsFrom(o.Shard, 0, func(other RemoteObject) bool {
			emptied = leaving[objectKey(other.Shard, other.To)]
			return emptied
		})
		if localStart, has := st.KV.Get(localStartKey(o.Shard)); has && emptied {
			t.If, t.Do = append(t.If, KeyIs(localStartKey(o.Shard), localStart)), append(t.Do, Remove(localStartKey(o.Shard)))
		}
	}
	_, err := s.Commit(ctx, t)
	return err
}

// hasLocal reports whether any shard has a live record that has not been offloaded.
func (st *state) hasLocal() bool {
	some := false
	st.Shards.All(func(id Shard, sh *machine.ShardState) bool {
		st.outsideObjects(id, Range{From: sh.First, To: sh.Next}, func(r Range) { some = some || st.LiveIn(id, r) > 0 })
		return !some
	})
	return some
}
