package queue

import (
	"context"
	"time"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// An adoption reads a share's progress while its members go on. A verdict that comes after the
// reading is lost with the share, and the member must be told. So the adoption first writes the key
// share-closing/<share id>, and a member looks for it after each verdict: either the adoption reads
// the verdict, or the member gets an error.

const (
	shareClosingPrefix = "share-closing/"
	// shareClosingFor is how long the key counts, in case the adopting node dies.
	shareClosingFor = 30 * time.Second
)

// close announces that a share's progress is about to be read for the last time.
func (s *shares) close(ctx context.Context, share *topic.Topic) error {
	_, err := s.v.store.Commit(ctx, logstore.Txn{
		If: []logstore.Condition{stillThere(share)},
		Do: []logstore.Op{logstore.Put(ofTopic(shareClosingPrefix, share.ID), number(uint64(s.v.now().UnixMilli())))},
	})
	return err
}

// reopen takes shares.close back. If that fails, the key's time runs out.
func (s *shares) reopen(ctx context.Context, share *topic.Topic) {
	remove := logstore.Remove(ofTopic(shareClosingPrefix, share.ID))
	_, _ = s.v.store.Commit(ctx, logstore.Txn{Do: []logstore.Op{remove}, Wait: logstore.Relaxed, MakesRoom: true})
}

// isClosed reports whether the verdicts that a share has just stored may be lost with it.
func (s *shares) isClosed(share *topic.Topic) bool {
	if raw, ok := s.v.store.Get(ofTopic(shareClosingPrefix, share.ID)); ok {
		if since, err := parseNumber(raw); err == nil && s.v.now().UnixMilli()-int64(since) < shareClosingFor.Milliseconds() {
			return true
		}
	}
	return s.isDeleted(share) // after the key, which is removed only after the share
}
