package machine

import (
	"maps"
	"slices"
	"testing"

	"github.com/polylog-broker/polylog/logstore/seed"
)

// tableContent is what a shard table holds, by number.
func tableContent(t *testing.T, table *shardTable) map[Shard]ShardState {
	t.Helper()
	got := map[Shard]ShardState{}
	last := Shard(0)
	table.All(func(id Shard, sh *ShardState) bool {
		if id <= last && len(got) > 0 {
			t.Fatalf("shard %d comes behind %d", id, last)
		}
		last = id
		got[id] = *sh
		if table.Get(id) != sh {
			t.Fatalf("get(%d) gives another shard than all", id)
		}
		return true
	})
	if table.Count != len(got) {
		t.Fatalf("the table counts %d shards and has %d", table.Count, len(got))
	}
	return got
}

// Random changes to a table, with snapshots in between: each snapshot stays as it was, whatever
// happens to the table or to other snapshots later.
func TestShardTableSnapshotsAreNotChanged(t *testing.T) {
	t.Parallel()
	r := seed.Rand(t)
	for range 10 {
		type view struct {
			table shardTable
			want  map[Shard]ShardState
		}
		var views []view
		var table shardTable
		model := map[Shard]ShardState{}
		limit := []int{100, 3000, 1 << 18}[r.IntN(3)] // a page, a folder, several
		for step := range 3000 {
			id := Shard(r.IntN(limit))
			_, exists := model[id]
			switch k := r.IntN(10); {
			case !exists:
				sh := ShardState{Next: int64(step)}
				table.Add(id, sh)
				sh.exists = true
				model[id] = sh
			case k < 3:
				table.remove(id)
				delete(model, id)
			default:
				sh := model[id]
				sh.Next, sh.Digest = sh.Next+1, uint64(step)
				*table.Own(id) = sh
				model[id] = sh
			}
			if r.IntN(200) == 0 {
				snap := table.snapshot(uint64(len(views) + 1))
				views = append(views, view{snap, maps.Clone(model)})
			}
			if probe := Shard(r.IntN(limit + 100)); (table.Get(probe) != nil) != model[probe].exists {
				t.Fatalf("get(%d) finds %v", probe, table.Get(probe))
			}
		}
		views = append(views, view{table, model})
		for i, v := range views {
			if got := tableContent(t, &v.table); !maps.Equal(got, v.want) {
				t.Fatalf("snapshot %d of %d has %d shards, want %d, or other content", i, len(views), len(got), len(v.want))
			}
		}
	}
}

func TestShardTableLetsGoOfWhatIsEmpty(t *testing.T) {
	t.Parallel()
	var table shardTable
	const n = 3 * pageSize * dirSize
	for id := range Shard(n) {
		table.Add(id, ShardState{})
	}
	before := table.snapshot(1)
	for id := range Shard(n) {
		table.remove(id)
	}
	if table.Count != 0 || !slices.Equal(table.root, make([]*shardDir, 3)) {
		t.Errorf("%d shards and a root of %v are left", table.Count, table.root)
	}
	if before.Count != n || before.Get(n-1) == nil {
		t.Errorf("the snapshot lost what it had")
	}
	seen := 0
	before.All(func(Shard, *ShardState) bool { seen++; return seen < 5 })
	if seen != 5 {
		t.Errorf("all went on to %d after it was told to stop at 5", seen)
	}
}

func TestShardCountsWhatIsLive(t *testing.T) {
	t.Parallel()
	sh := ShardState{First: 10, Next: 100, Deleted: newOffsetSet(0)}
	sh.Deleted.Add(Range{20, 30}, Range{99, 100})
	if sh.Live() != 79 {
		t.Errorf("%d are live, want 79", sh.Live())
	}
	for o, want := range map[int64]bool{9: false, 10: true, 19: true, 20: false, 29: false, 30: true, 98: true, 99: false, 100: false, -1: false} {
		if sh.IsLive(o) != want {
			t.Errorf("isLive(%d) is %v", o, !want)
		}
	}
}

func TestLocalTailKeepsTheSegmentBefore(t *testing.T) {
	t.Parallel()
	var tail localTail
	tail.Advance(3)
	tail.Chain.First, tail.Chain.Last = 1, 2
	tail.Advance(3)
	if tail.Seg != 3 || tail.Chain.Last != 2 || tail.PrevSeg != 0 {
		t.Fatalf("after the same segment: %+v", tail)
	}
	tail.Advance(5)
	if tail.Seg != 5 || tail.Chain.First != 0 || tail.PrevSeg != 3 || tail.PrevChain.Last != 2 {
		t.Fatalf("after a new segment: %+v", tail)
	}
}
