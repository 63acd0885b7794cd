package standby

import (
	"errors"
	"strings"
	"testing"

	"github.com/polylog-broker/polylog/logstore/bucket"
	"github.com/polylog-broker/polylog/logstore/bucket/buckettest"
	"github.com/polylog-broker/polylog/logstore/vfs"
	"github.com/polylog-broker/polylog/viewlayer/tier"
)

// replicate copies the primary's objects for which arrives is true.
func (p *primary) replicate(to bucket.Bucket, arrives func(name string) bool) {
	for name, size := range buckettest.Sizes(p.t, p.bucket, "") {
		if arrives(name) {
			data := make([]byte, size)
			_, err := p.bucket.Get(p.t.Context(), name, 0, data)
			must(p.t, errors.Join(err, to.Put(p.t.Context(), name, data)))
		}
	}
}

func TestAStandbyAdvancesIfListsAreDeletedBeforeTheirPiecesArrive(t *testing.T) {
	const late = 3
	p, disk, replica := newPrimary(t), vfs.NewMem(), buckettest.NewMemory()
	f, err := Open(Options{Bucket: replica, Dir: testDir, Progress: noProgress, fs: disk})
	must(t, err)
	var taken []*tier.Snapshot
	age := map[string]int{}
	for range 10 {
		taken = append(taken, p.snapshot(1))
		for name := range buckettest.Sizes(t, replica, "") {
			must(t, replica.Delete(t.Context(), name))
		}
		p.replicate(replica, func(name string) bool {
			age[name]++
			return age[name] > late || !strings.Contains(name, "/pieces/")
		})
		if err := f.Update(t.Context()); !errors.Is(err, bucket.ErrNotFound) {
			t.Fatalf("an update without the newest pieces ends with %v", err)
		}
	}
	if len(f.incomplete) != late {
		t.Errorf("%d lists are kept in memory", len(f.incomplete))
	}
	must(t, f.Close())
	p.expectServed(disk, taken[len(taken)-1-late])
}

func TestAStandbyDoesNotReadTheHistoryOfAReplica(t *testing.T) {
	p, disk, replica := newPrimary(t), vfs.NewMem(), buckettest.NewFaulty(buckettest.NewMemory())
	for range 20 {
		p.snapshot(0)
		p.replicate(replica, func(string) bool { return true })
	}
	p.bucket = replica
	must(t, p.updateOnce(disk))
	before := replica.Calls(buckettest.Get)
	must(t, p.updateOnce(disk))
	if gets := replica.Calls(buckettest.Get) - before; gets != 1 {
		t.Errorf("an up-to-date standby makes %d GET requests", gets)
	}
}

func TestFewSnapshotsOfALongHistoryAreTried(t *testing.T) {
	t.Parallel()
	var listed []tier.Listed
	for number := uint64(100_000); number > 0; number-- {
		listed = append(listed, tier.Listed{Number: number})
	}
	if tried := new(Follower).candidates(listed); len(tried) > 100 || tried[0] != listed[0] || tried[len(tried)-1].Number != 1 {
		t.Errorf("the candidates are %v", tried)
	}
}
