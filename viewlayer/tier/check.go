package tier

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/bucket"
	"github.com/polylog-broker/polylog/logstore/bucket/bucketretry"
	"github.com/polylog-broker/polylog/logstore/bucket/pieces"
	"github.com/polylog-broker/polylog/logstore/budget"
	"github.com/polylog-broker/polylog/logstore/object"
)

// Finding is an object that is missing or damaged. A pack has one finding for each partition.
type Finding struct {
	Name    string
	Missing bool
	// Records is the manifest's entry, or nil for a part of a snapshot. For a pack, its range spans
	// the partition's lost batches, between which other records may lie.
	Records *logstore.RemoteObject
}

// Report is the outcome of Check.
type Report struct {
	Objects  int // objects with live records
	Bytes    int64
	Snapshot *Snapshot // the newest snapshot, if its list is intact and all its pieces were checked
	Findings []Finding

	PackedBytes int64 // size of the checked batches in packs
}

// judge adds a finding if err means that the object is lost. It returns errors that are not about
// the object, such as an unreachable bucket.
func (r *Report) judge(err error, name string, records *logstore.RemoteObject) error {
	if !isLoss(err) {
		return err
	}
	r.Findings = append(r.Findings, Finding{name, errors.Is(err, bucket.ErrNotFound), records})
	return nil
}

func isLoss(err error) bool {
	return errors.Is(err, bucket.ErrNotFound) || errors.Is(err, object.ErrDamaged) || errors.Is(err, pieces.ErrCorrupt)
}

// Check downloads and verifies every object and every block of a pack that has live records, and
// the newest snapshot. It changes nothing in the bucket, so a copy of the log may call it. With an
// error, the report has the findings so far.
func (o *Owner) Check(ctx context.Context, progress Progress) (*Report, error) {
	patiently := func(step func() error) error {
		if o.opts.After == nil {
			return step()
		}
		return bucketretry.Persist(ctx, o.opts.After, step)
	}
	if err := pieces.Reach(ctx, o.bucket); err != nil {
		return &Report{}, err
	}
	memory := o.store.Memory().Account(budget.ReadAhead, nil)
	memory.Set(pieces.Size)
	defer memory.Set(0)
	live, r := liveObjects(o.store), &Report{}
	total := o.Status().SnapshotBytes
	for _, records := range live {
		total += records.Size
	}
	for _, records := range live {
		err := patiently(func() error {
			if err := o.store.VerifyObject(ctx, records); err != nil && o.isLive(records) {
				return r.judge(err, records.Name, &records)
			}
			return nil
		})
		if err != nil {
			return r, err
		}
		r.Objects, r.Bytes = r.Objects+1, r.Bytes+records.Size
		progress(r.Bytes, total)
	}
	if err := o.checkPacks(ctx, r, patiently, func(done, of int64) { progress(r.Bytes+done, total+of) }); err != nil {
		return r, err
	}
	checked := r.Bytes + r.PackedBytes
	err := o.checkSnapshot(ctx, r, patiently, func(done, of int64) { progress(checked+done, checked+of) })
	return r, err
}

func (o *Owner) checkSnapshot(ctx context.Context, r *Report, patiently func(func() error) error, progress Progress) error {
	var all []listEntry
	err := patiently(func() (err error) {
		all, err = snapshotsIn(ctx, o.bucket, o.opts.Cluster)
		return err
	})
	if err != nil || len(all) == 0 {
		return err
	}
	newest, before := all[0], len(r.Findings)
	err = patiently(func() (err error) {
		r.Snapshot, err = readSnapshot(ctx, o.bucket, newest.Entry)
		return r.judge(err, newest.Name, nil)
	})
	if r.Snapshot == nil {
		return err
	}
	if err = o.checkPieces(ctx, r, patiently, progress); err != nil {
		r.Snapshot = nil
	}
	if len(r.Findings) == before {
		return err
	}
	// Newer snapshots may have replaced this one during the check.
	if _, err := pieces.Get(ctx, o.bucket, newest.Name, make([]byte, 1)); errors.Is(err, bucket.ErrNotFound) {
		r.Snapshot, r.Findings = nil, append(r.Findings[:before], o.stillListed(ctx, r.Findings[before:])...)
	}
	if failed := o.noteDamagedPieces(ctx, r.Findings[before:]); failed != nil {
		return errors.Join(err, fmt.Errorf("cannot record the damaged objects for the next snapshot to replace; run 'polylog tier check' again: %w", failed))
	}
	return err
}

// stillListed returns the findings for the pieces that the newest snapshot uses. If that cannot be
// determined, it returns all findings.
func (o *Owner) stillListed(ctx context.Context, findings []Finding) []Finding {
	all, err := SnapshotsAfter(ctx, o.bucket, o.opts.Cluster, 0)
	if err == nil && len(all) == 0 {
		return nil
	} else if err != nil || all[0].Err != nil {
		return findings
	}
	used := all[0].Snapshot.digests()
	return slices.DeleteFunc(findings, func(f Finding) bool {
		return f.Missing || !used[strings.TrimPrefix(f.Name, pieces.Folder(o.opts.Cluster))] // a snapshot replaces missing pieces
	})
}

func (o *Owner) checkPieces(ctx context.Context, r *Report, patiently func(func() error) error, progress Progress) error {
	cluster := o.opts.Cluster
	buf, done, total := make([]byte, pieces.Size), int64(0), r.Snapshot.Bytes()
	for _, f := range r.Snapshot.Files {
		for _, p := range f.split() {
			err := patiently(func() error {
				return r.judge(pieces.Download(ctx, o.bucket, cluster, p.Digest, buf[:p.Length]), pieces.Folder(cluster)+p.Digest, nil)
			})
			if err != nil {
				return err
			}
			done += p.Length
			progress(done, total)
		}
	}
	return nil
}

// noteDamagedPieces stops any node's next snapshot from reusing damaged pieces.
func (o *Owner) noteDamagedPieces(ctx context.Context, findings []Finding) error {
	var ops []logstore.Op
	for _, f := range findings {
		if !f.Missing {
			ops = append(ops, logstore.Put(damagedPrefix+strings.TrimPrefix(f.Name, pieces.Folder(o.opts.Cluster)), []byte{1}))
		}
	}
	return o.commitInBatches(ctx, ops)
}

func (o *Owner) commitInBatches(ctx context.Context, ops []logstore.Op) error {
	for batch := range slices.Chunk(ops, sweepBatch) {
		if _, err := o.store.Commit(ctx, logstore.Txn{Do: batch, FreesSpace: true}); err != nil {
			return err
		}
	}
	return nil
}
