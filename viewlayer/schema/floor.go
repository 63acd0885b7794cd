package schema

import (
	"context"
	"time"

	"github.com/polylog-broker/polylog/logstore"
)

const (
	// floorKey stores the number above which all vhosts assign new IDs. It is separate from the
	// vhosts' keys, because a restore can lose a whole registry.
	floorKey = "schema-floor"
	// floorStep is the minimum increase of the ID floor, in case the clock is behind.
	floorStep = 1000
)

var floorEpoch = time.Date(2026, time.January, 1, 0, 0, 0, 0, time.UTC)

func (r *Registry) floor() int {
	value, _ := r.Store.Get(floorKey)
	return numberAtEnd(value)
}

// SkipLostIDs is called after a restore. New IDs then begin above those that clients may remember.
// They are derived from the clock, so two restores of one backup get different IDs.
func (r *Registry) SkipLostIDs(ctx context.Context) error {
	// A clock that is far ahead must not use up the ids.
	seconds := int(min(max(r.Now().Sub(floorEpoch)/time.Second, 0), numberMax/2))
	return r.setFloor(ctx, max(seconds, r.floor()+floorStep))
}

// SkipIDsOf is called when the log may have lost the changes of a period. It skips one ID for each
// second of that period, unless no vhost has ever had a schema.
func (r *Registry) SkipIDsOf(ctx context.Context, unknown time.Duration) error {
	highest := 0
	r.Store.Scan(keyPrefix, func(key string, value []byte) bool {
		if isHeadKey(key) {
			highest = max(highest, numberAtEnd(value))
		}
		return true
	})
	from := max(highest, r.floor())
	if highest == 0 || from >= numberMax/2 {
		return nil
	}
	return r.setFloor(ctx, from+int(min(unknown/time.Second, time.Duration(numberMax/2-from))))
}

func (r *Registry) setFloor(ctx context.Context, floor int) error {
	raise := logstore.Put(floorKey, []byte(number(floor)))
	_, err := r.Store.Commit(ctx, logstore.Txn{Do: []logstore.Op{raise}, FreesSpace: true})
	return err
}
