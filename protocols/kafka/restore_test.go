package kafka

import (
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/viewlayer/epoch"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

const (
	testGap         = 10_000
	restoreConsumer = "billing-StateUpdater-1-restore-consumer"
)

// listenAfterRestores gives the topics of a prepared broker some gaps, and starts the broker.
func (b *broker) listenAfterRestores(n int) {
	ctx, topics := b.t.Context(), b.opts.Topics
	for range n {
		if err := errors.Join(epoch.NoteRestore(ctx, topics, time.Now()), epoch.SkipOffsets(ctx, topics, testGap)); err != nil {
			b.t.Fatal(err)
		}
	}
	var err error
	if b.opts.Epochs, err = epoch.Open(ctx, b.opts.Store, topics, false); err != nil {
		b.t.Fatal(err)
	}
	b.listen()
}

// fetchAs fetches each offset on one new connection, and returns the last result.
func (b *broker) fetchAs(clientID string, tp *topic.Topic, offsets ...int64) (last kmsg.FetchResponseTopicPartition) {
	r, req := b.dial(), fetchRequest(12, tp, 0)
	r.f = kmsg.NewRequestFormatter(kmsg.FormatterClientID(clientID))
	for _, offset := range offsets {
		req.MaxWaitMillis, req.Topics[0].Partitions[0].FetchOffset = 0, offset
		last = r.ask(req).(*kmsg.FetchResponse).Topics[0].Partitions[0]
	}
	return last
}

func TestStreamsRebuildsStateFromATransactionThatWasOpenAtTheBackup(t *testing.T) {
	t.Parallel()
	b := startBroker(t, nil)
	ctx, open, plain := t.Context(), b.topic("open-changelog", withCompaction), b.topic("plain-changelog", nil)
	committed := b.topic("committed-changelog", withCompaction)
	b.dial().mustProduce(plain, "1", "2")
	streams := b.client(kgo.TransactionalID("billing"))
	write := func(tp *topic.Topic) error {
		return errors.Join(streams.BeginTransaction(), streams.ProduceSync(ctx,
			&kgo.Record{Topic: tp.Name, Key: []byte("a")}, &kgo.Record{Topic: tp.Name, Key: []byte("b")}).FirstErr())
	}
	must := func(errs ...error) {
		t.Helper()
		if err := errors.Join(errs...); err != nil {
			t.Fatal(err)
		}
	}
	must(write(committed), streams.EndTransaction(ctx, kgo.TryCommit), write(open))
	b.stop()
	must(b.opts.Transactions.NoteRestore(ctx))
	b.listenAfterRestores(1)

	const end = 2 // of the records, and so of the local state
	check := func(when string) {
		starts, err := kadm.NewClient(b.client(kgo.ClientID(restoreConsumer))).ListStartOffsets(ctx, open.Name)
		must(err)
		start := starts[open.Name][0].Offset
		for what, c := range map[string]struct{ got, want int16 }{
			"Streams resumes":         {b.fetchAs(restoreConsumer, open, end).ErrorCode, codeOffsetOutOfRange},
			"Streams asks again":      {b.fetchAs(restoreConsumer, open, end, end).ErrorCode, codeOffsetOutOfRange},
			"a rebuild begins":        {b.fetchAs(restoreConsumer, open, start).ErrorCode, codeNone},
			"a rebuild continues":     {b.fetchAs(restoreConsumer, open, start, end).ErrorCode, codeNone},
			"another client resumes":  {b.fetchAs("loader", open, end).ErrorCode, codeNone},
			"the state was committed": {b.fetchAs(restoreConsumer, committed, end).ErrorCode, codeNone},
			"it had no transactions":  {b.fetchAs(restoreConsumer, plain, end).ErrorCode, codeNone},
		} {
			if c.got != c.want {
				t.Errorf("%s, %s: error %d, want %d", when, what, c.got, c.want)
			}
		}
	}
	check("before the abort")
	_, err := b.opts.Transactions.AbortOverdue(ctx)
	must(err)
	check("after the abort")
	_, err = b.opts.Store.Commit(ctx, logstore.Txn{Do: []logstore.Op{logstore.Delete(open.Shards[0], logstore.Range{To: end})}})
	must(err)
	check("after compaction")
}

func TestLostStateIsNotReportedBetweenTwoGaps(t *testing.T) {
	t.Parallel()
	b := &broker{t: t}
	b.prepare(nil)
	tp := b.topic("table", withCompaction)
	b.listenAfterRestores(2)
	for offset, want := range map[int64]bool{0: false, 1: true, testGap: false, testGap + 1: true, 2 * testGap: false} {
		if got := b.fetchReports(tp, offset, topic.IncidentLostState); got != want {
			t.Errorf("a fetch at %d is reported: %t, want %t", offset, got, want)
		}
		if code := b.fetchAs(restoreConsumer, tp, offset).ErrorCode; (code == codeOffsetOutOfRange) != want {
			t.Errorf("Kafka Streams gets the code %d at %d", code, offset)
		}
	}
}

func TestLostStateOfAGlobalTableIsReportedWithoutCompaction(t *testing.T) {
	t.Parallel()
	b := &broker{t: t}
	b.prepare(nil)
	tp := b.topic("prices", nil)
	b.listenAfterRestores(1)
	for clientID, want := range map[string]bool{"billing-global-consumer": true, "report": false} {
		code := b.fetchAs(clientID, tp, 1).ErrorCode
		got := slices.ContainsFunc(b.opts.Topics.TakeIncidents(), func(in topic.Incident) bool { return in.Kind == topic.IncidentLostState })
		if code != codeNone || got != want {
			t.Errorf("%s gets the code %d, and is reported: %t", clientID, code, got)
		}
	}
}

func TestOnlyKafkaStreamsSeesTheGapOfAChangelog(t *testing.T) {
	t.Parallel()
	b := &broker{t: t}
	b.prepare(nil)
	topics := map[*topic.Topic]bool{
		b.topic("counts-changelog", withCompaction): true,
		b.topic("join-changelog", nil):              true,
		b.topic("table", withCompaction):            false,
	}
	b.listenAfterRestores(1)
	for clientID, isStreams := range map[string]bool{"billing-admin": true, restoreConsumer: true, "loader": false} {
		admin := kadm.NewClient(b.client(kgo.ClientID(clientID)))
		for tp, isChangelog := range topics {
			var want int64
			if isStreams && isChangelog {
				want = testGap
			}
			ends, err := admin.ListEndOffsets(t.Context(), tp.Name)
			listed, fetched := ends[tp.Name][0].Offset, b.fetchAs(clientID, tp, 0).HighWatermark
			if err != nil || listed != want || fetched != want {
				t.Errorf("%s lists the end %d of %s, and fetches %d, want %d: %v", clientID, listed, tp.Name, fetched, want, err)
			}
		}
	}
}
