package direct

import (
	"testing"
	"time"
)

// playLog has a producer wait for each confirm for five minutes, on a node that gets nothing else.
// commit says how long the log takes at a time, for a batch or for a remote reference.
func playLog(batch int, commit func(t time.Duration, isRemoteRef bool) time.Duration) (tally Tally) {
	var n Node
	var p Producer
	for t, l := time.Duration(0), limits(25*ms); t < 5*time.Minute; t += 100 * ms {
		way := n.Choose(start.Add(t), l, &p, batch, 16)
		tally[way] += int64(batch)
		took := commit(t, way == Uploaded)
		if t += took; way == Uploaded {
			t += 75 * ms
			n.NoteRemoteRefs(took)
		} else {
			n.NoteCommit(start.Add(t), l, batch, took, commit(0, true))
		}
	}
	return tally
}

func fullLog(t time.Duration, isRemoteRef bool) time.Duration {
	if t < time.Second || isRemoteRef {
		return 5 * ms
	}
	return 500 * ms
}

func TestAFullLogIsNotTakenForQuietTraffic(t *testing.T) {
	if tally := playLog(16<<10, fullLog); tally[Uploaded] < tally.sum()*9/10 {
		t.Error(tally)
	}
}

func TestOtherDelaysOfTheLogLeaveANodeQuiet(t *testing.T) {
	for name, tally := range map[string]Tally{
		"distant nodes": playLog(16<<10, func(time.Duration, bool) time.Duration { return 300 * ms }),
		"a trickle":     playLog(1<<10, fullLog),
		"elections": playLog(64<<10, func(t time.Duration, _ bool) time.Duration {
			if t%(10*time.Second) > 9*time.Second {
				return 2 * time.Second
			}
			return 5 * ms
		}),
	} {
		if tally[Quiet] != tally.sum() {
			t.Errorf("%s: %v", name, tally)
		}
	}
}

func TestOnlyALogThatIsSlowerThanUploadsSparesTheChecks(t *testing.T) {
	for _, remoteRefs := range []time.Duration{5 * ms, 500 * ms} {
		var n Node
		var p Producer
		l, began := limits(25*ms), start.Add(time.Second)
		n.NoteCommit(start, l, 64<<10, 500*ms, 5*ms)
		n.NoteCommit(began, l, 64<<10, 500*ms, 5*ms)
		n.NoteRemoteRefs(remoteRefs)
		var waited time.Duration
		for n.Choose(began.Add(waited), l, &p, 4<<10, 4) == Uploaded {
			waited += 80 * ms
		}
		if isSpared := waited >= runTime; isSpared != (remoteRefs == 5*ms) || waited > runTime+time.Second {
			t.Errorf("with stubs that take %v, the first check comes after %v", remoteRefs, waited)
		}
		if way := n.Choose(began.Add(slowFor), l, &p, 4<<10, 4); way != Quiet {
			t.Errorf("a minute later: %v", way)
		}
	}
}
