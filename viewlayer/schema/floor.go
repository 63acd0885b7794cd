package schema

import (
	"context"
	"time"

	"github.com/polylog-broker/polylog/logstore"
)

const (
	// floorKey has the number above which all vhosts give out new ids. It is not part of a vhost's
	// keys, because a restore can also lose a whole registry.
	floorKey = "schema-floor"
	// floorStep is how far the floor rises at least, in case the clock is behind.
	floorStep = 1000
)

var floorEpoch = time.Date(2026, time.January, 1, 0, 0, 0, 0, time.UTC)

func (r *Registry) floor() int {
	value, _ := r.Store.Get(floorKey)
	return numberAtEnd(value)
}

// SkipLostIDs is called after the log has gone back in time. New ids then begin above those that
// clients may remember. They follow the clock, so two restores of one backup get different ids.
func (r *Registry) SkipLostIDs(ctx context.Context) error {
	// A clock that is far ahead must not use up the ids.
	seconds := int(min(max(r.Now().Sub(floorEpoch)/time.Second, 0), numberMax/2))
	return r.setFloor(ctx, max(seconds, r.floor()+floorStep))
}

// SkipIDsOf is called when the log may lack what happened during a time. It leaves out one id for
// each second of that time, unless no vhost has had a schema.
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
	_, err := r.Store.Commit(ctx, logstore.Txn{Do: []logstore.Op{raise}, MakesRoom: true})
	return err
}
