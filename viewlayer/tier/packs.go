package tier

import (
	"context"
	"fmt"
	"path"
	"strconv"
	"strings"
	"time"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/viewlayer/internal/update"
)

// confirmedFor is how long a node writes packs before it reads the bucket's round again.
const confirmedFor = 10 * time.Second

// A key made of folderPrefix and a pack folder exists until the folder is marked for deletion. Its
// packs may get remote references while it is open. It is opened only in its own round, and closed
// one sweep after that round ends. Otherwise each new round would send all writes in progress
// through the log.
const folderPrefix = "tier/folder/"

const folderOpen, folderClosed = "open", "closed"

func packsOf(cluster string) string { return cluster + "/packs/" }

func (r Round) packFolder() string { return fmt.Sprintf("%s%d/", packsOf(r.cluster), r.sweep) }

// packRound returns the round of a pack or of its folder, or 0 for any other name.
func packRound(cluster, name string) uint64 {
	rest, isPack := strings.CutPrefix(name, packsOf(cluster))
	digits, _, inFolder := strings.Cut(rest, "/")
	if n, err := strconv.ParseUint(digits, 10, 63); isPack && inFolder && err == nil {
		return n
	}
	return 0
}

func writerOf(pack string) int32 {
	digits, _, _ := strings.Cut(path.Base(pack), "-")
	id, _ := strconv.ParseInt(digits, 10, 32)
	return int32(id)
}

// StartPacking lets the node write packs. A write of at least the given size is uploaded, unless
// that slows its producer.
func (u *Uploader) StartPacking(minBytes int) {
	u.store.StartPacking(logstore.Packing{MinBytes: minBytes, Linger: u.opts.PackLinger, Blocker: u.packBlocker, Permit: u.permitPack})
}

func (u *Uploader) packBlocker() error {
	o := u.opts.Owner
	o.mu.Lock()
	foreign := o.foreign
	o.mu.Unlock()
	if foreign {
		return ErrNotOwner
	}
	return u.checkReaders()
}

func (u *Uploader) permitPack(ctx context.Context) (prefix string, valid logstore.Condition, err error) {
	o := u.opts.Owner
	if err := o.confirmLately(ctx); err != nil {
		return "", valid, err
	}
	folder, err := o.openFolder(ctx)
	self, _ := u.opts.Nodes()
	return fmt.Sprintf("%s%d-", folder, self), logstore.KeyIs(folderPrefix+folder, []byte(folderOpen)), err
}

// openFolder returns the folder of the present round, once its packs may get remote references.
func (o *Owner) openFolder(ctx context.Context) (folder string, err error) {
	err = update.Run(ctx, o.store, update.CallerCaughtUp, func() error {
		r := o.currentRound()
		if folder = r.packFolder(); o.isFolderOpen(folder) {
			return nil
		}
		open := logstore.Put(folderPrefix+folder, []byte(folderOpen))
		_, err := o.store.Commit(ctx, logstore.Txn{If: []logstore.Condition{r.Condition()}, Do: []logstore.Op{open}})
		return err
	})
	return folder, err
}

func (o *Owner) isFolderOpen(folder string) bool {
	state, _ := o.store.Get(folderPrefix + folder)
	return string(state) == folderOpen
}

// confirmLately is like Confirm, for the frequent writes of all nodes. In a cluster, only the
// leader writes the round. Otherwise a node whose tier.url names a copy of the bucket would write
// the round there, and never notice the mistake.
func (o *Owner) confirmLately(ctx context.Context) error {
	if o.isConfirmed() {
		return nil
	}
	_, err := o.withRound(ctx, func(ctx context.Context) (round, error) {
		if o.isConfirmed() { // a previous caller has just confirmed it
			return round{}, nil
		}
		if !o.store.IsFollowing() {
			return o.confirm(ctx)
		}
		before, _ := o.loadRound() // compare reports the error
		r, m, err := o.compare(ctx)
		isOnItsWay := m.Number+1 >= before.Number && o.opts.Now().Sub(r.Time) <= requestLimit
		if err == nil && (m.Token == "" || m.Token != r.Token && !isOnItsWay) {
			err = fmt.Errorf("the bucket lacks ownership marker %d: the leader cannot write to the bucket, or has a different tier.url", r.Number)
		}
		return r, err
	})
	return err
}

// isConfirmed reports whether the bucket recently had a round of this log.
func (o *Owner) isConfirmed() bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.trouble == nil && o.opts.Now().Sub(o.confirmed).Abs() < confirmedFor
}

// currentRound reads the log only.
func (o *Owner) currentRound() Round {
	value, _ := o.store.Get(sweepKey)
	sweep, _ := strconv.ParseUint(string(value), 10, 63) // the condition of round 0 never holds
	return Round{o.opts.Cluster, sweep}
}

// eachPacked calls f for the batches with live records that are in packs, until f returns false.
func eachPacked(ctx context.Context, store *logstore.Store, f func(logstore.RemoteObject) bool) error {
	var last logstore.Shard
	goesOn := true
	for _, m := range store.PackMarks() {
		if m.Dead || m.Shard == last || !goesOn {
			continue
		}
		last = m.Shard
		err := store.EachPacked(ctx, m.Shard, func(b logstore.RemoteObject) bool {
			goesOn = f(b)
			return goesOn
		})
		if err != nil && !isOvertaken(err) {
			return err
		}
	}
	return nil
}

// neededPacksMax bounds the memory of a comparison with the bucket's list. Only merges that have
// failed for a long time leave more packs, and Check examines all of them.
const neededPacksMax = 100_000

// neededPacks maps the name of each pack with live records to its last batch.
type neededPacks map[string]logstore.RemoteObject

func findNeededPacks(ctx context.Context, store *logstore.Store) (neededPacks, error) {
	needed := neededPacks{}
	return needed, eachPacked(ctx, store, func(b logstore.RemoteObject) bool {
		if b.Size > needed[b.Name].Size {
			needed[b.Name] = b
		}
		return len(needed) < neededPacksMax
	})
}

// tick removes a pack from the list of needed packs if the bucket has it.
func (n neededPacks) tick(name string, size int64) {
	if size >= n[name].Size {
		delete(n, name)
	}
}
