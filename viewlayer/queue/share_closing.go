package queue

import (
	"context"
	"time"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// Members keep consuming while an adoption reads their share's progress. An acknowledgement after
// that read is lost, and the member must be told. The adoption therefore first writes the key
// share-closing/<share id>, which members check after each acknowledgement. Either the adoption
// sees the acknowledgement, or the member gets an error.

const (
	shareClosingPrefix = "share-closing/"
	// shareClosingFor is how long the key stays valid, in case the adopting node dies.
	shareClosingFor = 30 * time.Second
)

// close announces that a share's progress is about to be read for the last time.
func (s *shares) close(ctx context.Context, share *topic.Topic) error {
	_, err := s.v.store.Commit(ctx, logstore.Txn{
		If: []logstore.Condition{stillExists(share)},
		Do: []logstore.Op{logstore.Put(ofTopic(shareClosingPrefix, share.ID), number(uint64(s.v.now().UnixMilli())))},
	})
	return err
}

// reopen undoes close. If it fails, the key expires after shareClosingFor.
func (s *shares) reopen(ctx context.Context, share *topic.Topic) {
	remove := logstore.Remove(ofTopic(shareClosingPrefix, share.ID))
	_, _ = s.v.store.Commit(ctx, logstore.Txn{Do: []logstore.Op{remove}, Wait: logstore.Relaxed, FreesSpace: true})
}

// isClosed reports whether an adoption may have missed the share's latest acknowledgements.
func (s *shares) isClosed(share *topic.Topic) bool {
	if raw, ok := s.v.store.Get(ofTopic(shareClosingPrefix, share.ID)); ok {
		if since, err := parseNumber(raw); err == nil && s.v.now().UnixMilli()-int64(since) < shareClosingFor.Milliseconds() {
			return true
		}
	}
	return s.isDeleted(share) // check last, because the share is removed before the key
}
