package tier

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/bucket"
	"github.com/polylog-broker/polylog/logstore/bucket/pieces"
	"github.com/polylog-broker/polylog/logstore/object"
)

// These limit the batch descriptions that a check holds in memory, and its findings.
const (
	batchesAtOnce = 1024
	findingsMax   = 100_000
)

func (o *Owner) checkPacks(ctx context.Context, r *Report, patiently func(func() error) error, progress Progress) error {
	var total int64
	err := eachPacked(ctx, o.store, func(b logstore.RemoteObject) bool {
		total += b.Bytes
		return true
	})
	if err != nil || total == 0 {
		return err
	}
	var batches []logstore.RemoteObject
	latest := map[string]*logstore.RemoteObject{} // the records of each pack's last finding
	verify := func() error {
		lost, err := o.lostAmong(ctx, batches, patiently)
		for _, f := range lost {
			if known := latest[f.Name]; known != nil && known.Shard == f.Records.Shard {
				known.To = f.Records.To
			} else {
				latest[f.Name], r.Findings = f.Records, append(r.Findings, f)
			}
		}
		if err != nil {
			return err
		}
		for _, b := range batches {
			r.PackedBytes += b.Bytes
		}
		progress(r.PackedBytes, max(total, r.PackedBytes))
		batches = batches[:0]
		if len(r.Findings) >= findingsMax {
			return fmt.Errorf("stopped after %d findings", len(r.Findings))
		}
		return nil
	}
	walkErr := eachPacked(ctx, o.store, func(b logstore.RemoteObject) bool {
		if batches = append(batches, b); len(batches) == batchesAtOnce {
			err = verify()
		}
		return err == nil
	})
	if err == nil {
		err = verify()
	}
	return cmp.Or(err, walkErr)
}

// lostAmong returns a finding for each given object or packed batch that has live records and
// cannot be read. It downloads each block once, about pieces.Size bytes at a time.
func (o *Owner) lostAmong(ctx context.Context, all []logstore.RemoteObject, patiently func(func() error) error) (lost []Finding, err error) {
	// The batches of one block have the same name and size.
	blockOf := func(b logstore.RemoteObject) bucket.Entry { return bucket.Entry{Name: b.Name, Size: b.Size} }
	var blocks []logstore.RemoteObject
	index, largest := map[bucket.Entry]int{}, int64(object.BlockSize)
	for _, b := range all {
		if _, has := index[blockOf(b)]; !has {
			index[blockOf(b)] = len(blocks)
			blocks, largest = append(blocks, b), max(largest, b.Bytes)
		}
	}
	ctx, fail := context.WithCancelCause(ctx)
	defer fail(nil)
	outcomes := make([]error, len(blocks))
	logstore.InParallel(nil, int(max(pieces.Size/largest, 1)), len(blocks), func(i int) {
		err := patiently(func() error {
			if ctx.Err() != nil {
				return nil // the cause is returned below
			}
			if outcomes[i] = o.store.VerifyObject(ctx, blocks[i]); isLoss(outcomes[i]) {
				return nil
			}
			return outcomes[i]
		})
		if err != nil {
			fail(err)
		}
	})
	for _, b := range all {
		if err := outcomes[index[blockOf(b)]]; isLoss(err) && o.isLive(b) {
			lost = append(lost, Finding{b.Name, errors.Is(err, bucket.ErrNotFound), &b})
		}
	}
	return lost, context.Cause(ctx)
}
