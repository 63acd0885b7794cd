package cluster

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"strconv"

	"github.com/polylog-broker/polylog/cluster/internal/roster"
	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/vfs"
	"github.com/polylog-broker/polylog/logstore/vfs/dryfs"
)

// detachedKey marks a log that was changed outside its replicated log. Its value is the last
// proposal number that the log applied from the replicated log. The key itself never goes through a
// replicated log.
const detachedKey = "cluster/detached"

// position describes a local log's state relative to the replicated log.
type position struct {
	last, hash uint64 // the log's last sequence number and state hash
	identity   string // the replicated log that it last followed, or ""
	detached   uint64 // the value of detachedKey, or 0 if the key is absent
	roster     *roster.Roster
	unfinished bool  // the log is an incomplete copy of another log
	damage     error // why the log cannot be opened
}

// readPosition opens the log without replication and returns its position.
func readPosition(so logstore.Options) (at position, err error) {
	at.roster = roster.New()
	if at.unfinished, err = logstore.Unfinished(so.FS, so.Dir); err != nil || at.unfinished {
		return at, err
	}
	s, err := logstore.Open(so)
	if err != nil {
		return at, err
	}
	at.last, at.hash = s.Hash()
	id, _ := s.Get(identityKey)
	at.identity = string(id)
	at.roster, err = roster.Load(s)
	if v, is := s.Get(detachedKey); is && err == nil {
		at.detached, err = strconv.ParseUint(string(v), 10, 64)
	}
	return at, errors.Join(err, s.Close())
}

// peekPosition reads a log's position without writing to the directory.
func peekPosition(dir string) (position, error) {
	return readPosition(logstore.Options{Dir: dir, FS: dryfs.New(), Offline: true, CleanRate: 1})
}

// origin identifies the log from which a cluster is created. It includes the hash, because any two
// short logs have the same base.
func (at *position) origin() string { return fmt.Sprintf("%d-%016x", at.last, at.hash) }

// resumesAt returns the stream sequence at which replication resumes. That is the first piece of an
// incomplete proposal, or else the log's last chunk, which may be only partly applied.
func (at *position) resumesAt(n numbering) uint64 {
	end, _ := n.split(at.last)
	return max(cmp.Or(at.roster.FirstPart(), end), 1)
}

// endsWith reports whether the log's last entry came from this chunk. Incarnations are random, so a
// diverged history cannot have the same chunk at that position.
func (at *position) endsWith(c *roster.Chunk) bool {
	w := at.roster.Writers[c.Writer]
	if w == nil || w.Epoch != c.Epoch || w.Incarnation != c.Incarnation {
		return false
	}
	// A split proposal is applied before the roster records its last piece.
	return c.Number == w.Number || c.Kind == roster.KindLast && c.Number == w.Number+1
}

// exceeds reports whether this log has applied a chunk that another log has not. writers holds the
// other log's writer keys. This detects divergence even after its start was trimmed, unless every
// writer has a later epoch in the other log.
func (at *position) exceeds(writers map[string][]byte) bool {
	if writers == nil {
		return false // the first release does not send writer keys
	}
	for name, own := range at.roster.Writers {
		w, _ := roster.ParseWriter(writers[roster.WriterPrefix+name]) // an unknown writer has epoch 0
		if own.Epoch > w.Epoch || own.Epoch == w.Epoch && (own.Incarnation != w.Incarnation || own.Number > w.Number) {
			return true
		}
	}
	return false
}

// IsAttached reports whether a log follows a cluster's replicated log, which Detach would end.
func IsAttached(s *logstore.Store) bool {
	_, follows := s.Get(identityKey)
	_, isDetached := s.Get(detachedKey)
	return follows && !isDetached
}

// Detach must be called before writing to a log in standalone mode. It reports whether the log is a
// cluster's, and marks such a log so that it never follows its replicated log again. It fails with
// vfs.ErrLocked if a starting node has the directory.
func Detach(ctx context.Context, s *logstore.Store, dir string) (wasClustered bool, err error) {
	lock, err := vfs.OS.Lock(filepath.Join(OrderDir(dir), lockFile))
	if err == nil {
		err = lock.Close() // from here on the log's lock keeps nodes out
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return false, err
	}
	if _, is := s.Get(identityKey); !is {
		return false, nil
	}
	if _, is := s.Get(detachedKey); is {
		return true, nil
	}
	last, _ := s.Following()
	_, err = s.Commit(ctx, logstore.Txn{Do: []logstore.Op{logstore.Put(detachedKey, strconv.AppendUint(nil, last, 10))}})
	return true, err
}
