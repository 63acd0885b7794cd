package direct

import (
	"testing"
	"time"
)

const ms = time.Millisecond

var start = time.Unix(1e9, 0)

func limits(linger time.Duration) Limits { return Limits{Large: 256 << 10, Linger: linger} }

// client models a connection on a node that others keep busy.
type client struct {
	batch  int                               // bytes
	every  func(time.Duration) time.Duration // the pause before the next batch, at a time; 0 for no limit
	window int                               // batches that one write can have
	mixes  bool
}

func each(d time.Duration) func(time.Duration) time.Duration {
	return func(time.Duration) time.Duration { return d }
}

// play returns the bytes of two minutes, and the longest time for which a batch has waited.
func (c client) play(linger time.Duration) (tally Tally, lag time.Duration) {
	const commit, upload = 5 * ms, 50 * ms
	var n Node
	var p Producer
	var made time.Duration // when the next batch is ready
	for t := time.Duration(0); t < 2*time.Minute; t += commit {
		t = max(t, made)
		lag = max(lag, t-made)
		batches := 0
		for ; batches < c.window && made <= t; batches++ {
			made += c.every(made)
		}
		n.Choose(start.Add(t), limits(linger), nil, 4<<20, 1)
		if c.mixes {
			p.NoteOther()
		}
		way := n.Choose(start.Add(t), limits(linger), &p, batches*c.batch, batches)
		if tally[way] += int64(batches * c.batch); way == Uploaded {
			t += linger + upload
		}
	}
	return tally, lag
}

func (t Tally) sum() (sum int64) {
	for _, bytes := range t {
		sum += bytes
	}
	return sum
}

func TestProducersThatKeepTheirPaceGoDirect(t *testing.T) {
	for name, c := range map[string]client{
		"a linger of 100 ms":      {batch: 50 << 10, every: each(100 * ms), window: 5},
		"a stream of messages":    {batch: 1 << 10, every: each(2 * ms), window: 1000},
		"one message in a second": {batch: 1 << 10, every: each(time.Second), window: 1},
	} {
		for _, linger := range []time.Duration{25 * ms, 250 * ms} {
			if tally, lag := c.play(linger); tally[Uploaded] < tally.sum()*9/10 || lag > linger+60*ms {
				t.Errorf("%s, with a linger of %v: %v, and %v behind", name, linger, tally, lag)
			}
		}
	}
}

func TestAProducerThatWaitsForEachConfirmKeepsItsRate(t *testing.T) {
	for _, linger := range []time.Duration{ms, 25 * ms, 250 * ms} {
		tally, _ := client{batch: 4 << 10, every: each(0), window: 1}.play(linger)
		if plain := int64(2*time.Minute/(5*ms)) * 4 << 10; tally.sum() < plain*95/100 || tally[Uploaded] > plain/100 {
			t.Errorf("with a linger of %v: %v of %d bytes", linger, tally, plain)
		}
	}
}

func TestNoProducerFallsBehindForGood(t *testing.T) {
	const wait = 80 * ms
	for every := 2 * ms; every < 40*ms; every += ms {
		if tally, lag := (client{batch: 16 << 10, every: each(every), window: 5}).play(25 * ms); lag > runMax*wait/4 {
			t.Errorf("with a batch each %v: %v behind, %v", every, lag, tally)
		}
	}
}

func TestWritesThatWaitingHasMadeLargeAreCheckedToo(t *testing.T) {
	const wait = 80 * ms
	for _, linger := range []time.Duration{25 * ms, 250 * ms} {
		throttled := client{batch: 1 << 10, every: each(ms / 10), window: 500}
		if tally, lag := throttled.play(linger); lag > 3*time.Second {
			t.Errorf("with a linger of %v and a small window: %v behind, %v", linger, lag, tally)
		}
		throttled.window = 4000
		if tally, lag := throttled.play(linger); tally[Uploaded] < tally.sum()*9/10 || lag > linger+wait {
			t.Errorf("with a linger of %v and a large window: %v behind, %v", linger, lag, tally)
		}
	}
}

func TestASlowingBucketLeavesNoProducerFarBehind(t *testing.T) {
	for _, batch := range []int{20 << 10, 100 << 10} {
		var n Node
		var p Producer
		var made, lag time.Duration
		for t := time.Duration(0); t < 10*time.Minute; t += 5 * ms {
			t = max(t, made)
			lag = max(lag, t-made)
			batches := min(int((t-made)/(100*ms))+1, 5)
			made += time.Duration(batches) * 100 * ms
			n.Choose(start.Add(t), limits(25*ms), nil, 4<<20, 1)
			if n.Choose(start.Add(t), limits(25*ms), &p, batches*batch, batches) == Uploaded {
				upload := min(50*ms+t/time.Minute*2500*ms, 2500*ms)
				n.NoteUpload(upload, upload)
				t += upload
			}
		}
		if lag > 30*time.Second {
			t.Errorf("with batches of %d bytes: %v behind", batch, lag)
		}
	}
}

// librdkafka's idempotent producer has five requests under way, each with one partition's batch.
// The node reads the first of them alone.
func TestAProducerWhoseBatchesGrowSlowlyGoesDirect(t *testing.T) {
	const rate, linger = 1 << 20, 100 * ms
	for _, partitions := range []int{6, 12} {
		for _, packs := range []time.Duration{25 * ms, 250 * ms} {
			var n Node
			var p Producer
			var tally Tally
			sent, requests := make([]time.Duration, partitions), 1 // the oldest first
			for t := time.Duration(0); t < 2*time.Minute; t, requests = t+ms, 5-requests {
				t = max(t, sent[0]+linger)
				bytes := 0
				for i := 0; i < requests && sent[0]+linger <= t; i++ {
					bytes, sent = bytes+int((t-sent[0]).Seconds()*rate)/partitions, append(sent[1:], t)
				}
				n.Choose(start.Add(t), limits(packs), nil, 4<<20, 1)
				way := n.Choose(start.Add(t), limits(packs), &p, bytes, bytes>>10)
				if tally[way] += int64(bytes); way == Uploaded {
					t += packs + 50*ms
				}
			}
			if tally[Uploaded] < tally.sum()*85/100 {
				t.Errorf("%d partitions, with a linger of %v: %v", partitions, packs, tally)
			}
		}
	}
}

func TestAProducerThatBeginsWithABacklogCatchesUp(t *testing.T) {
	every := func(t time.Duration) time.Duration { return min(t/1000+time.Microsecond, ms/4) }
	for _, mixes := range []bool{false, true} {
		if tally, lag := (client{batch: 1 << 10, every: every, window: 1000, mixes: mixes}).play(250 * ms); lag > 4*time.Second {
			t.Errorf("with other topics %v: %v behind, %v", mixes, lag, tally)
		}
	}
}

func TestLargeMessagesAlwaysGoDirect(t *testing.T) {
	if tally, _ := (client{batch: 256 << 10, every: each(0), window: 2}).play(25 * ms); tally[Uploaded] != tally.sum() {
		t.Error(tally)
	}
}

func TestAProducerThatSpeedsUpLeavesTheUploads(t *testing.T) {
	for before, most := range map[time.Duration]time.Duration{50 * ms: runMax * 80 * ms, time.Second: 2 * runFirst * 80 * ms} {
		every := func(t time.Duration) time.Duration {
			if t < time.Minute {
				return before
			}
			return 4 * ms
		}
		if tally, lag := (client{batch: 4 << 10, every: every, window: 2}).play(25 * ms); lag > most || tally[Uploaded] > tally.sum()/5 {
			t.Errorf("after a batch each %v: %v behind, %v", before, lag, tally)
		}
	}
}

func TestOtherTopicsWaitForNoSmallUpload(t *testing.T) {
	tally, _ := client{batch: 50 << 10, every: each(100 * ms), window: 5, mixes: true}.play(25 * ms)
	if tally[Uploaded] > 0 || tally[Mixed] == 0 {
		t.Error(tally)
	}
}

func TestTheTrafficOfAllProducersDecides(t *testing.T) {
	var n Node
	producers, now := make([]Producer, 12), start
	second := func(of int) (tally Tally) {
		for range 10 {
			now = now.Add(100 * ms)
			for i := range of {
				tally[n.Choose(now, limits(25*ms), &producers[i], 20<<10, 20)]++
			}
		}
		return tally
	}
	for _, step := range []struct {
		producers int
		want      Way
	}{{4, Quiet}, {12, Uploaded}, {4, Uploaded}, {2, Quiet}} {
		for range 5 {
			second(step.producers)
		}
		if tally := second(step.producers); tally[step.want] < tally.sum()*9/10 || n.MayUpload(now, limits(0), BatchMin) != (step.want == Uploaded) {
			t.Errorf("%d producers: %v, want %v", step.producers, tally, step.want)
		}
	}
	if way := n.Choose(now, limits(0), nil, 256<<10, 256); way != Uploaded {
		t.Errorf("a large write on a quiet node: %v", way)
	}
}

func TestOnlySeveralLateAnswersMakeABucketSlow(t *testing.T) {
	var n Node
	for i, answer := range []time.Duration{4, 4, 0, 4, 4, 4, 4, 0} {
		if isSlow := n.NoteUpload(10*time.Second, answer*time.Second); isSlow != (i == 5 || i == 6) {
			t.Errorf("after upload %d: %v", i, isSlow)
		}
	}
}
