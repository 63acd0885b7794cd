package group

import (
	"context"
	"encoding/binary"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/polylog-broker/polylog/logstore"
)

// A restore can lose a group's first offsets or the whole group. With auto.offset.reset=latest, its
// members would rejoin at the end, and skip what was produced since the restore. The coordinator
// cannot supply an offset, because it does not know the policy: the restore point would make an
// "earliest" group skip records. So it notes that a member has found no offset, and if that client
// then asks for the latest offset, it gets the restore point. The note is in the log, because the
// second request names no group and may go to another node.

const (
	resetPrefix = "g/r/"
	// resetWindow is how long a note lasts. It is short, because the client may also ask for the
	// latest offset for other reasons.
	resetWindow = time.Minute
)

// resetsOf returns the prefix of a client's notes for a partition.
func resetsOf(clientID, host string, p TopicPartition) string {
	b := binary.BigEndian.AppendUint32(append([]byte(resetPrefix), p.Topic[:]...), uint32(p.Partition))
	return string(binary.BigEndian.AppendUint64(b, Connection{ClientID: clientID, Host: host}.client()))
}

// ExpectReset must be called before a client is told that its group has no offsets in these
// partitions. It does nothing unless the log was restored recently and the client is a member.
func (c *Coordinator) ExpectReset(ctx context.Context, namespace, group, clientID, host string, partitions []TopicPartition) error {
	n, now := groupName{namespace, group}, c.opts.Now()
	if len(partitions) == 0 || !c.opts.Restored.IsRecent(now) || !c.hasStoredMember(n, clientID, host) {
		return nil
	}
	deadline := binary.AppendVarint(nil, now.Add(resetWindow).UnixNano()) // precise enough to identify the note
	for some := range slices.Chunk(partitions, opsPerTxn) {
		txn, size := logstore.Txn{Wait: logstore.Relaxed}, 0
		for _, p := range some {
			key := n.key(resetsOf(clientID, host, p))
			txn.Do, size = append(txn.Do, logstore.Put(key, deadline)), size+entryBytes+len(key)
		}
		err := c.opts.Store.Memory().AdmitState(size)
		if err == nil {
			_, err = c.opts.Store.Commit(ctx, txn)
		}
		if err != nil {
			return &UnavailableError{group, err}
		}
	}
	return nil
}

// hasStoredMember reports whether a client is a member of a group. It works on every node.
func (c *Coordinator) hasStoredMember(n groupName, clientID, host string) (found bool) {
	c.opts.Store.Scan(n.key(memberPrefix), func(key string, value []byte) bool {
		m, err := decodeMember(key, value)
		found = err == nil && m.clientID == clientID && m.host == host
		return !found
	})
	return found
}

// MayExpectResets reports whether the log was restored so recently that notes are in effect.
func (c *Coordinator) MayExpectResets() bool {
	return c.opts.Restored.Epoch > 0 && c.opts.Restored.IsRecent(c.opts.Now())
}

// ResetHistory records what one connection has requested since its client found no offset. That
// distinguishes an offset reset from an application's query for the end offset. The zero value is
// empty.
type ResetHistory struct {
	earliest, fetched sync.Map // ExpectedReset.id by TopicPartition
}

// ExpectedReset is the offset reset that a client may be about to make in a partition. The zero
// value means that none is expected.
type ExpectedReset struct {
	c         *Coordinator
	history   *ResetHistory
	partition TopicPartition
	id        int64 // the sum of the notes' deadlines, so that a new note invalidates the history
}

// ExpectedReset looks up a client's notes. As with Fetch, call CatchUp first.
func (c *Coordinator) ExpectedReset(h *ResetHistory, clientID, host string, p TopicPartition) (r ExpectedReset) {
	if !c.MayExpectResets() {
		return r
	}
	prefix := resetsOf(clientID, host, p)
	for key, value, _ := c.opts.Store.Seek(prefix); strings.HasPrefix(key, prefix); key, value, _ = c.opts.Store.Seek(key + "\x00") {
		deadline, _ := binary.Varint(value)
		if n, _, err := parseName(prefix, key); err == nil && c.opts.Now().UnixNano() < deadline {
			if _, hasOffset := c.opts.Store.Get(n.bookmarkKey(p)); !hasOffset {
				r = ExpectedReset{c, h, p, r.id + deadline}
			}
		}
	}
	return r
}

// NoteFetch records that the connection has a position, so it no longer needs the reset.
func (r ExpectedReset) NoteFetch() {
	if r.c != nil {
		r.history.fetched.Store(r.partition, r.id)
	}
}

// NoteEarliest records a request for the earliest offset. The client either resets to that offset
// or queries both watermarks, so its next request for the latest offset is not a reset. A later
// one still can be.
func (r ExpectedReset) NoteEarliest() {
	if r.c != nil {
		r.history.earliest.Store(r.partition, r.id)
	}
}

// Latest returns the restore point, if a request for the latest offset must get that instead.
func (r ExpectedReset) Latest(sh logstore.Shard) (offset int64, isReset bool) {
	if r.c == nil || r.history.earliest.CompareAndDelete(r.partition, r.id) {
		return 0, false
	}
	if id, _ := r.history.fetched.Load(r.partition); id == r.id {
		return 0, false
	}
	return r.c.opts.Restored.Offset(sh), true
}

// sweepResets removes the notes only once no more are written, so it removes no renewed one.
func (c *Coordinator) sweepResets() error {
	if c.opts.Restored.Epoch == 0 || c.opts.Restored.IsRecent(c.opts.Now()) {
		return nil
	}
	write := func(ops []logstore.Op) error {
		_, err := c.opts.Store.Commit(c.ctx, logstore.Txn{Do: ops, Wait: logstore.Relaxed})
		return err
	}
	rest, err := c.removeKeys(resetPrefix, write)
	if len(rest) == 0 {
		return err
	}
	return write(rest)
}
