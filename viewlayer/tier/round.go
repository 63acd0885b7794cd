package tier

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/bucket"
)

const (
	roundKey = "tier/round"
	// sweepKey has the number of the round that the last sweep or adoption began. Uploads depend on
	// it and not on roundKey, so that a backup or a snapshot aborts none of them.
	sweepKey = "tier/sweep"

	// tokensKept is how many earlier rounds a log recognizes as its own. A former leader's write can
	// arrive late, and leave one of those rounds in the bucket.
	tokensKept = 16
	// lateWriteMax is how late such a write may be if its token is no longer kept.
	lateWriteMax = time.Hour
	// tokensMax bounds the rounds that backups add while the bucket cannot be reached.
	tokensMax = 256
	// markMax limits the size of the object that holds the round.
	markMax = 4 << 10
)

// Round is the permission to upload, until the next sweep or adoption.
type Round struct {
	cluster string
	sweep   uint64
}

// Prefix returns the name prefix of the objects that are uploaded in this round.
func (r Round) Prefix() string { return fmt.Sprintf("%s%d-", objectsOf(r.cluster), r.sweep) }

// Condition must be part of the transaction that adds an object to the manifest. The sweep relies
// on it when it treats an unknown object of an earlier round as garbage.
func (r Round) Condition() logstore.Condition { return logstore.KeyIs(sweepKey, decimal(r.sweep)) }

func decimal(n uint64) []byte { return strconv.AppendUint(nil, n, 10) }

func markOf(cluster string) string      { return cluster + "/round" }
func objectsOf(cluster string) string   { return cluster + "/objects/" }
func snapshotsOf(cluster string) string { return cluster + "/snapshots/" }

// mark is the round as stored in the bucket.
type mark struct {
	Number uint64    `json:"round"`
	Token  string    `json:"token"`
	Home   string    `json:"home"`
	Time   time.Time `json:"time"`
	// Adopted is the round of the last adoption.
	Adopted uint64 `json:"adopted"`
}

// round is the round as stored in the log.
type round struct {
	mark
	Earlier []string  `json:"earlier"` // tokens, the oldest first
	Sweep   uint64    `json:"sweep"`   // the value of sweepKey
	Swept   time.Time `json:"swept"`   // when Sweep was set
	// Seen means that the bucket has held a round of this log. An empty bucket is then the wrong
	// bucket.
	Seen bool `json:"seen"`
	// AdoptedAt is the time of the last adoption.
	AdoptedAt time.Time `json:"adopted_at"`
	Sparings  []sparing `json:"sparings,omitempty"`

	stored []byte // nil: the log has no round yet
}

func (r *round) knows(m mark) bool {
	return r.stored != nil && (m.Token == r.Token || slices.Contains(r.Earlier, m.Token) || r.hasOutrun(m))
}

// hasOutrun reports whether m is a recent round of this owner whose token is no longer kept.
// Frequent snapshots use up tokensKept within seconds. A copy that takes the bucket over continues
// from the bucket's number, so it never writes such a low one.
func (r *round) hasOutrun(m mark) bool {
	isForgotten := r.Adopted <= m.Number && m.Number+uint64(len(r.Earlier)) < r.Number
	return isForgotten && m.Home == r.Home && m.Time.Before(r.Time) && r.Time.Sub(m.Time) < lateWriteMax
}

// encode encodes values for which JSON encoding cannot fail.
func encode(v any) []byte {
	b, _ := json.Marshal(v)
	return b
}

// load decodes the value of a key into v. It returns the value, or nil if the key has none.
func (o *Owner) load(key string, v any) ([]byte, error) {
	value, ok := o.store.Get(key)
	if !ok {
		return nil, nil
	}
	if err := json.Unmarshal(value, v); err != nil {
		return nil, fmt.Errorf("reading the key %s: %w", key, err)
	}
	return value, nil
}

func (o *Owner) loadRound() (r round, err error) {
	r.stored, err = o.load(roundKey, &r)
	return r, err
}

// commitNext makes the round after r durable in the log. With sweep it also invalidates the uploads
// in progress.
func (o *Owner) commitNext(ctx context.Context, r round, sweep bool) (round, error) {
	if r.stored != nil {
		r.Earlier = append(r.Earlier, r.Token)
	}
	r.Number, r.Token, r.Time = r.Number+1, o.opts.Token(), o.opts.Now()
	if sweep {
		r.Sweep, r.Swept = r.Number, r.Time
	}
	t := logstore.Txn{If: []logstore.Condition{logstore.KeyUnchanged(roundKey, r.stored)}, FreesSpace: true}
	r.stored = encode(r)
	t.Do = []logstore.Op{logstore.Put(roundKey, r.stored), logstore.Put(sweepKey, decimal(r.Sweep))}
	_, err := o.store.Commit(ctx, t)
	return r, err
}

// readMark returns the bucket's round. The error matches bucket.ErrNotFound if there is none.
func (o *Owner) readMark(ctx context.Context) (mark, error) {
	return readMark(ctx, o.bucket, o.opts.Cluster)
}

func readMark(ctx context.Context, b bucket.Bucket, cluster string) (m mark, err error) {
	ctx, cancel := context.WithTimeout(ctx, requestLimit)
	defer cancel()
	name, p := markOf(cluster), make([]byte, markMax)
	n, err := b.Get(ctx, name, 0, p)
	if err != nil {
		return m, err
	}
	if err := unseal(p[:n], &m); err != nil {
		return m, fmt.Errorf("%s: %w; if only this object is damaged, 'polylog tier adopt' replaces it", name, err)
	}
	return m, nil
}

// writeMark puts the round into the bucket, and reads it back.
func (o *Owner) writeMark(ctx context.Context, r round) error {
	// Otherwise, a round that the log lost in a power failure would look like another copy's.
	if err := o.store.Sync(ctx); err != nil {
		return err
	}
	if err := putSmall(ctx, o.bucket, markOf(o.opts.Cluster), seal(r.mark)); err != nil {
		return err
	}
	m, err := o.readMark(ctx)
	if errors.Is(err, bucket.ErrNotFound) {
		return fmt.Errorf("cannot find an object that was just written to the bucket: %w", err)
	}
	if err == nil && m.Token != r.Token {
		return fmt.Errorf("the bucket returned ownership marker %d after marker %d was written", m.Number, r.Number)
	}
	return err
}
