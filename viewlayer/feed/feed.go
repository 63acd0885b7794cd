// Package feed names the streams that subscribers share.
//
// A feed replaces the private queues of all subscribers with the same binding, so that a broadcast
// is stored once. The broker declares it as a stream, exempts it from policies, and deletes it when
// its last reader in the cluster leaves (docs/internals/stomp.md#feeds).
package feed

import (
	"context"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/base64"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/polylog-broker/polylog/logstore"
)

const (
	// Purpose is the queue.Purpose of a feed.
	Purpose = "feed"
	Prefix  = "stomp-feed-"
	// Keep is how far a reader may fall behind. A feed keeps a message for up to twice as long.
	Keep = time.Minute

	// saltKey has the random bytes from which the names are derived.
	saltKey = "feed/salt"
	// nameBytes is the number of hash bytes in a name.
	nameBytes = 16
)

func IsName(name string) bool {
	return len(name) == len(Prefix)+base64.RawURLEncoding.EncodedLen(nameBytes) && strings.HasPrefix(name, Prefix)
}

// Name returns the name of the feed for a binding, which is the same on all nodes. A client cannot
// compute it, so it cannot take the name beforehand. The first call takes a salt from newSalt,
// which must be unpredictable.
func Name(ctx context.Context, s *logstore.Store, newSalt func() string, binding ...string) (string, error) {
	salt, exists := s.Get(saltKey)
	for ; !exists; salt, exists = s.Get(saltKey) {
		_, err := s.Commit(ctx, logstore.Txn{
			If: []logstore.Condition{logstore.KeyAbsent(saltKey)}, Do: []logstore.Op{logstore.Put(saltKey, []byte(newSalt()))}, Wait: logstore.Relaxed,
		})
		if err != nil && !errors.Is(err, logstore.ErrConflict) {
			return "", err
		}
	}
	hash := hmac.New(sha256.New, salt)
	for _, part := range binding {
		fmt.Fprintf(hash, "%d:%s", len(part), part)
	}
	return Prefix + base64.RawURLEncoding.EncodeToString(hash.Sum(nil)[:nameBytes]), nil
}
