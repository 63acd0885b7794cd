package faults

import (
	"context"
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/polylog-broker/polylog/e2e/harness"
	"github.com/polylog-broker/polylog/e2e/internal/admin"
	"github.com/polylog-broker/polylog/e2e/internal/client"
	"github.com/polylog-broker/polylog/logstore/seed"
)

const promisePrefix = "a promoted standby has a prefix of the primary's history"

// This is TestNothingIsLostInChaos with a standby, which is killed again and again. After the
// faults, the cluster is destroyed while its clients work.
func TestRealS3StandbyHasAPrefixOfTheChaos(t *testing.T) {
	for _, name := range harness.S3Servers() {
		t.Run(name, func(t *testing.T) {
			r, server := seed.Rand(t), harness.StartS3(t, name)
			s := chaosScript(t, r)
			w := startChaos(t, r, s, server, "POLYLOG_TIER_SNAPSHOT_INTERVAL=1s", "POLYLOG_TIER_KEEP=1h")
			defer w.stop()
			standby := admin.StartStandby(t, server.Env())
			w.playWhileKilling(s, standby, rand.New(rand.NewPCG(r.Uint64(), r.Uint64())))
			if t.Failed() || !w.heal() {
				return
			}
			w.endTake() // so that the queues have a backlog
			w.takers.Wait()
			standby.AwaitCurrent()
			safe := w.ledger.history()
			standby.AwaitCurrent()
			for _, b := range w.c.Nodes {
				must(t, b.Kill())
			}
			w.stop()
			standby.Kill()

			b := harness.Start(t, harness.Options{Alone: true, Dir: standby.Dir, Env: server.Env()})
			admin.LoginSays(t, b, "tier adopt -replace", 0)
			admin.LoginSays(t, b, "tier check", 0)
			w.checkTopicIsAPrefix(b, safe)
			w.checkQueuesAreAPrefix(b, safe)
			t.Logf("%+v", w.ledger.progress())
			w.ledger.report(t)
			must(t, b.Stop())
			admin.CheckLog(t, b)
		})
	}
}

func (w *chaosWorld) playWhileKilling(s script, standby *admin.Standby, r *rand.Rand) {
	playing, end := context.WithCancel(w.t.Context())
	var killer sync.WaitGroup
	defer killer.Wait()
	defer end()
	killer.Go(func() {
		for playing.Err() == nil {
			w.pause(playing, time.Duration(r.Int64N(int64(5*time.Second))))
			standby.Kill()
			standby.Start()
		}
	})
	w.play(s)
}

// confirmedHistory is what the clients had been told at one time.
type confirmedHistory struct {
	at      time.Duration // since the ledger began
	records map[value]recordAt
	offsets map[int32]int64
}

func (l *ledger) history() confirmedHistory {
	l.mu.Lock()
	defer l.mu.Unlock()
	return confirmedHistory{time.Since(l.began), maps.Clone(l.values), maps.Clone(l.answered)}
}

// checkTopicIsAPrefix wants the primary's records without a gap, at least as far as safe.
func (w *chaosWorld) checkTopicIsAPrefix(b *harness.Broker, safe confirmedHistory) {
	ends, records := map[int32]int64{}, client.FetchAll(w.t, b, chaosEvents)
	for _, rec := range records {
		w.ledger.seen(recordAt{rec.Topic, rec.Partition, rec.Offset}, valueOf(rec.Value), "the standby", false)
		if rec.Offset != ends[rec.Partition] {
			w.ledger.broken(promisePrefix, "partition %d has a gap before offset %d", rec.Partition, rec.Offset)
		}
		ends[rec.Partition] = rec.Offset + 1
	}
	for _, at := range safe.records {
		if at.offset >= ends[at.partition] {
			w.ledger.broken(promisePrefix, "%v is missing", at)
		}
	}
	committed, err := kadm.NewClient(client.Kafka(w.t, b)).FetchOffsets(w.t.Context(), chaosGroup)
	must(w.t, err)
	for partition, least := range safe.offsets {
		if o, _ := committed.Lookup(chaosEvents, partition); o.At < least || o.At > ends[partition] {
			w.ledger.broken(promisePrefix, "partition %d has the committed offset %d, want %d to %d", partition, o.At, least, ends[partition])
		}
	}
	w.t.Logf("the standby has %d records, and %d were required", len(records), len(safe.records))
}

// checkQueuesAreAPrefix wants one moment for all queues: no message may be missing that was
// confirmed before the publish of a message that is there. The clients have ended.
func (w *chaosWorld) checkQueuesAreAPrefix(b *harness.Broker, safe confirmedHistory) {
	l, present, moment := w.ledger, map[queued]bool{}, safe.at
	for _, queue := range chaosQueueNames {
		ch := client.OpenChannel(w.t, client.DialAMQP(w.t, b))
		n := client.Ready(w.t, ch, queue)
		deliveries, err := ch.Consume(queue, "", true, false, false, false, nil)
		must(w.t, err)
		for range n {
			d := client.Next(w.t, deliveries)
			m := messageOf(queue, d)
			if f := l.messages[m]; f == nil || f.settled > 0 || !d.Redelivered {
				l.broken(promisePrefix, "delivered with redelivered=%v: %s", d.Redelivered, l.story(m))
			} else {
				present[m], moment = true, max(moment, f.trail[0].at)
			}
		}
	}
	for m, f := range l.messages {
		isEarlier := slices.ContainsFunc(f.trail, func(e event) bool { return e.what == "confirmed" && e.at < moment })
		if isEarlier && !f.acked && !present[m] {
			l.broken(promisePrefix, "missing, although the standby reaches %v: %s", moment, l.story(m))
		}
	}
	if w.t.Logf("the standby has %d waiting messages", len(present)); len(present) == 0 {
		w.t.Error("the queues prove nothing")
	}
}
