package standby

import (
	"context"
	"errors"
	"fmt"

	"github.com/polylog-broker/polylog/cluster"
	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/datadir"
	"github.com/polylog-broker/polylog/logstore/vfs"
	"github.com/polylog-broker/polylog/viewlayer/tier"
)

var errIncomplete = errors.New("it has no complete snapshot yet; run 'polylog tier restore -follow -once' on it")

// Promote turns a standby's directory into a restored log that awaits the adoption of its bucket.
// It does not need the bucket, and can be repeated after a crash. It returns the snapshot, or nil
// if the log was already opened.
func Promote(ctx context.Context, o logstore.Options) (*tier.Snapshot, error) {
	d := directory{vfs.OS, o.Dir}
	s, err := d.release()
	if err != nil {
		return nil, err
	}
	if err := RequireAdoption(ctx, o); err != nil {
		return nil, err
	}
	return s, d.remove(markName)
}

// RequireAdoption lets a restored log start without its former cluster, and keeps it from using
// the bucket and remote brokers until it has adopted the bucket.
func RequireAdoption(ctx context.Context, o logstore.Options) error {
	o.Offline, o.CleanRate = true, 1 // the low rate keeps the cleaner from starting
	store, err := logstore.Open(o)
	if err != nil {
		return err
	}
	wasClustered, err := cluster.Detach(ctx, store, o.Dir)
	if err == nil {
		err = tier.RequireAdoption(ctx, store)
	}
	if err = errors.Join(err, store.Close()); err == nil && wasClustered {
		err = LeaveCluster(ctx, o.Dir)
	}
	return err
}

// release leaves exactly the files of one complete snapshot, and prevents further updates.
func (d directory) release() (_ *tier.Snapshot, err error) {
	lock, err := logstore.Lock(d.fs, d.dir)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, lock.Close()) }()
	s, err := d.settle()
	if err != nil {
		return nil, err
	} else if d.has(datadir.Restoring) {
		return nil, errIncomplete
	}
	for name, size := range sizesOf(s) {
		if info, err := d.fs.Stat(d.path(name)); err != nil || info.Size != size {
			return nil, fmt.Errorf("%s is missing or truncated; download it again with 'polylog tier restore "+
				"-follow -once', or discard its data with 'polylog check -repair'", name)
		}
	}
	return s, d.remove(currentList)
}

// LeaveCluster lets the log start a new cluster, or be served by a single node. It does what
// `polylog cluster recover -apply` does.
func LeaveCluster(ctx context.Context, dir string) error {
	survivor, err := cluster.Examine(dir)
	if err != nil {
		return err
	}
	_, err = survivor.Recover(ctx)
	return errors.Join(err, survivor.Close())
}
