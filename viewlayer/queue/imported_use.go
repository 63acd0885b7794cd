package queue

import (
	"context"
	"encoding/hex"
	"errors"
	"hash/fnv"
	"slices"
	"time"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// While two brokers run side by side, the import renews a queue with x-expires as long as it exists
// on the other broker, and reports local client activity to that broker. Renewals must not count as
// client activity, or the queue would never expire. A renewal therefore sets the use key to
// renewalMark, a digest of the last value written for a client, and a unique value.

const (
	renewalMark = 0xff // values written for clients never start with this byte
	digestBytes = 8
)

func digest(value []byte) []byte {
	h := fnv.New64a()
	h.Write(value)
	return h.Sum(nil)
}

// clientsUse returns the digest of what a client has last written to a use key.
func clientsUse(value []byte) []byte {
	if len(value) > digestBytes && value[0] == renewalMark {
		return value[1 : 1+digestBytes]
	}
	return digest(value)
}

// UseStamp returns a queue's x-expires, and a text that changes with each declaration, Get and new
// consumer. Both are zero for a queue that does not expire. It does not load the queue.
func (v *View) UseStamp(t *topic.Topic) (expires time.Duration, stamp string) {
	if !hasRules(t) {
		return 0, ""
	}
	r, err := rulesOf(t, v.requeue)
	if err != nil || r.expires == 0 {
		return 0, ""
	}
	u := v.expiries.lastUseOf(t.ID)
	return r.expires, hex.EncodeToString(digest(slices.Concat(t.ID[:], clientsUse(u.other), u.consumer)))
}

// Renew restarts a queue's x-expires and returns it, or 0 if the queue does not expire. Unlike a
// client's use it leaves the queue's UseStamp as it is. The error is a *GoneError or the store's.
func (v *View) Renew(ctx context.Context, t *topic.Topic) (expires time.Duration, err error) {
	q, err := v.queue(t)
	if err != nil || q.rules().expires == 0 {
		return 0, err
	}
	key := ofTopic(usePrefix, t.ID)
	last, _ := v.store.Get(key)
	_, err = v.store.Commit(ctx, logstore.Txn{
		If:   []logstore.Condition{t.Exists(), logstore.KeyUnchanged(key, last)},
		Do:   []logstore.Op{logstore.Put(key, slices.Concat([]byte{renewalMark}, clientsUse(last), v.uniqueValue()))},
		Wait: logstore.Relaxed, FreesSpace: true, // a full disk must not make the queue expire
	})
	if errors.Is(err, logstore.ErrConflict) { // another use has renewed the queue, unless it is deleted
		if _, err = v.topics.FindID(t.ID); err != nil {
			err = &GoneError{t.Namespace, t.Name}
		}
	}
	return q.rules().expires, err
}
