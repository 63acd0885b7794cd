package tier

import (
	"context"
	"fmt"
	"strconv"
	"strings"

	"github.com/polylog-broker/polylog/logstore"
)

// Every node drops its copy of an uploaded record, so every node must be able to read the bucket. A
// member confirms this with a key that names its epoch. A restarted node may have different
// settings, and must confirm it again.
const readerPrefix = "tier/reader/"

// Member is a node of the cluster in its latest epoch.
type Member struct {
	Name  string
	Epoch uint64
}

func (m Member) key() string   { return readerPrefix + m.Name }
func (m Member) value() string { return strconv.FormatUint(m.Epoch, 10) }

func (u *Uploader) hasRead(m Member) bool {
	value, _ := u.store.Get(m.key())
	return string(value) == m.value()
}

// Vouch reads the bucket, and then records in the log that this node can read it, unless that is
// already recorded. Every cluster node calls it regularly. The error is that of Owner.Probe, or the
// store's.
func (u *Uploader) Vouch(ctx context.Context, self Member) error {
	if u.hasRead(self) {
		return nil
	}
	if err := u.opts.Owner.Probe(ctx); err != nil {
		return err
	}
	put := logstore.Put(self.key(), []byte(self.value()))
	_, err := u.store.Commit(ctx, logstore.Txn{Do: []logstore.Op{put}, FreesSpace: true})
	return err
}

// checkReaders names the members that have not read the bucket.
func (u *Uploader) checkReaders() error {
	if u.opts.Members == nil {
		return nil
	}
	var names []string
	for _, m := range u.opts.Members() {
		if !u.hasRead(m) {
			names = append(names, m.Name)
		}
	}
	if len(names) > 0 {
		return fmt.Errorf("these nodes have not read the bucket since they started: %s; tier.url must "+
			"name the same bucket on all nodes", strings.Join(names, ", "))
	}
	return nil
}
