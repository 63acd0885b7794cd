package session

import (
	"context"
	"slices"
	"strings"

	"github.com/polylog-broker/polylog/logstore"
)

// restoreMark tells a session's next connection that the log was restored since the last one.
type restoreMark uint8

const (
	notRestored restoreMark = iota
	restored
	restoredAsAbsent // the next CONNACK reports no session, so that the client resubscribes
)

const (
	// restoreGrace is how many seconds a client has to reconnect before its will is published. It is
	// over twice the longest default backoff of Paho's Python and Java clients.
	restoreGrace = 300
	// markedAtOnce limits the bytes per transaction, so that it fits into the reserve of a full disk.
	markedAtOnce = 32 << 10
)

// NoteRestore marks the sessions of a restored log. Their wills wait for the clients to reconnect.
// With resubscribe, each session is reported as absent once, but keeps its subscriptions and its
// backlog. Nothing else may use the log meanwhile.
func NoteRestore(ctx context.Context, store *logstore.Store, resubscribe bool) (err error) {
	mark := restored
	if resubscribe {
		mark = restoredAsAbsent
	}
	txn, size := logstore.Txn{Wait: logstore.Relaxed}, 0
	commit := func() {
		_, err = store.Commit(ctx, txn)
		txn.Do, size = nil, 0
	}
	store.Scan(sessionPrefix, func(key string, value []byte) bool {
		_, rest := unscoped(key[len(sessionPrefix):])
		var h header
		if _, part, _ := strings.Cut(rest, "\x00"); part != "" || decode(value, &h) != nil {
			return true // Connect reports a damaged header
		}
		h.restore = max(h.restore, mark)
		txn.Do = append(txn.Do, logstore.Put(key, encode(&h)))
		if size += len(key) + len(value); size >= markedAtOnce {
			commit()
		}
		return err == nil
	})
	if err == nil {
		commit()
	}
	return err
}

// isAwaited reports whether an offline session's will waits for its client after a restore. The
// session does not expire meanwhile, because that would publish the will.
func (h *header) isAwaited(now int64) bool {
	return h.restore != notRestored && h.hasWill && now < h.after(restoreGrace)
}

// resumeRestored returns the operations that drop the QoS 2 state which a restore has outdated.
func (s *Session) resumeRestored(old *stored, present bool) []logstore.Op {
	if old.restore == notRestored {
		return nil
	}
	// The client may have released these packet ids and reused them. Keeping them would drop its new
	// messages as duplicates.
	ops := []logstore.Op{logstore.Remove(s.id.key(incomingPart))}
	var p progress
	if !present && decode(s.v.part(s.id, progressPart), &p) == nil {
		p.flights = slices.DeleteFunc(p.flights, func(f flight) bool { return f.released })
		ops = append(ops, logstore.Put(s.id.key(progressPart), encode(&p)))
	}
	return ops
}
