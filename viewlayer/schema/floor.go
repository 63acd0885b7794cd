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
	raise := logstore.Put(floorKey, []byte(number(max(seconds, r.floor()+floorStep))))
	_, err := r.Store.Commit(ctx, logstore.Txn{Do: []logstore.Op{raise}, MakesRoom: true})
	return err
}
