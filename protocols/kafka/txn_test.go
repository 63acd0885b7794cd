package kafka

import (
	"sync/atomic"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/polylog-broker/polylog/logstore/record"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// Clients decide by these codes whether to retry, to abort or to give up.
func TestMistakesInATransactionGetKafkasCodes(t *testing.T) {
	t.Parallel()
	b := startBroker(t, nil)
	tp, r := b.topic("t", nil), b.dial()
	initialize := func(timeout int32) *kmsg.InitProducerIDResponse {
		req := &kmsg.InitProducerIDRequest{Version: 4, TransactionalID: new("a"), TransactionTimeoutMillis: timeout, ProducerID: -1, ProducerEpoch: -1}
		return r.ask(req).(*kmsg.InitProducerIDResponse)
	}
	p := initialize(60_000)
	write := func(version int16) int16 {
		req := produceRequest(version, tp, 0, -1, batchOf(t, func(b *record.Builder) {
			b.SetProducer(p.ProducerID, p.ProducerEpoch, 0)
			b.SetTransactional(true)
		}, "x"))
		req.TransactionID = new("a")
		return r.ask(req).(*kmsg.ProduceResponse).Topics[0].Partitions[0].ErrorCode
	}
	end := func(version int16, id string, commit bool) int16 {
		req := &kmsg.EndTxnRequest{Version: version, TransactionalID: id, ProducerID: p.ProducerID, ProducerEpoch: p.ProducerEpoch, Commit: commit}
		return r.ask(req).(*kmsg.EndTxnResponse).ErrorCode
	}
	for _, step := range []struct {
		what      string
		got, want int16
	}{
		{"a timeout of an hour", initialize(3_600_000).ErrorCode, codeInvalidTransactionTimeout},
		{"a commit of nothing", end(3, "a", true), codeInvalidTxnState},
		{"a partition that was not added", write(9), codeInvalidTxnState},
		{"a partition that is added implicitly", write(12), codeNone},
		{"an unknown id", end(3, "b", true), codeInvalidProducerIDMapping},
		{"a commit", end(3, "a", true), codeNone},
		{"the commit again", end(3, "a", true), codeNone},
		{"an abort after it", end(3, "a", false), codeInvalidTxnState},
		{"a new producer", initialize(60_000).ErrorCode, codeNone},
		{"a write of the old one", write(12), codeInvalidProducerEpoch},
		{"its commit", end(3, "a", true), codeProducerFenced},
		{"its commit before KIP-588", end(1, "a", true), codeInvalidProducerEpoch},
	} {
		if step.got != step.want {
			t.Errorf("%s: error %d, want %d", step.what, step.got, step.want)
		}
	}
}

func TestABatchIsNoDuplicateOfAnEarlierTransaction(t *testing.T) {
	t.Parallel()
	b := startBroker(t, nil)
	r := b.dial()
	ranked := func(s *topic.Spec) {
		s.AckPolicy, s.Partitions, s.Priorities = topic.Delete, 3, &topic.Priorities{Max: 2, Of: []uint8{0, 1, 2}}
	}
	for id, c := range map[string]struct {
		spec          func(*topic.Spec)
		before, after string // the priority of the records in each transaction; 0 stays in partition 0
	}{
		"plain":      {func(s *topic.Spec) { s.Partitions = 2 }, "0", "0"},
		"moved":      {ranked, "2", "2"},
		"moved-then": {ranked, "2", "0"},
		"moved-now":  {ranked, "0", "2"},
	} {
		tp := b.topic(id, c.spec)
		p := r.ask(&kmsg.InitProducerIDRequest{
			Version: 4, TransactionalID: &id, TransactionTimeoutMillis: 60_000, ProducerID: -1, ProducerEpoch: -1,
		}).(*kmsg.InitProducerIDResponse)
		write := func(partition, sequence int32, priority string) int16 {
			req := produceRequest(12, tp, partition, -1, batchOf(t, func(b *record.Builder) {
				b.SetProducer(p.ProducerID, p.ProducerEpoch, sequence)
				b.SetTransactional(true)
				b.Append(1, nil, []byte("x"), []record.RecordHeader{{Key: []byte("x-priority"), Value: []byte(priority)}})
			}))
			req.TransactionID = &id
			return r.ask(req).(*kmsg.ProduceResponse).Topics[0].Partitions[0].ErrorCode
		}
		end := func(commit bool) int16 {
			return r.ask(&kmsg.EndTxnRequest{
				Version: 3, TransactionalID: id, ProducerID: p.ProducerID, ProducerEpoch: p.ProducerEpoch, Commit: commit,
			}).(*kmsg.EndTxnResponse).ErrorCode
		}
		for _, step := range []struct {
			what      string
			got, want int16
		}{
			{"a batch", write(0, 0, c.before), codeNone},
			{"its retry", write(0, 0, c.before), codeNone},
			{"an abort", end(false), codeNone},
			{"its sequence in the next transaction", write(0, 0, c.after), codeUnknownProducerID},
			{"a batch that names another partition", write(1, 0, c.after), codeNone},
			{"the old sequence after that", write(0, 0, c.after), codeUnknownProducerID},
			{"the next batch", write(0, 1, c.after), codeNone},
			{"a further one", write(0, 2, c.after), codeNone},
			{"the retry of the next batch", write(0, 1, c.after), codeNone},
			{"the retry of the further one", write(0, 2, c.after), codeNone},
			{"the old sequence while the transaction is open", write(0, 0, c.after), codeUnknownProducerID},
			{"a commit", end(true), codeNone},
			{"a committed sequence", write(0, 2, c.after), codeUnknownProducerID},
		} {
			if step.got != step.want {
				t.Errorf("%s, %s: error %d, want %d", id, step.what, step.got, step.want)
			}
		}
	}
}

func TestALateEndOnAnOldConnectionSparesTheNextTransaction(t *testing.T) {
	t.Parallel()
	for _, commit := range []bool{true, false} {
		b := startBroker(t, nil)
		old := b.dial()
		p := old.ask(&kmsg.InitProducerIDRequest{
			Version: 4, TransactionalID: new("a"), TransactionTimeoutMillis: 60_000, ProducerID: -1, ProducerEpoch: -1,
		}).(*kmsg.InitProducerIDResponse)
		begin := func(r *rawConn) int16 {
			req := &kmsg.AddOffsetsToTxnRequest{TransactionalID: "a", ProducerID: p.ProducerID, Group: "g"}
			return r.ask(req).(*kmsg.AddOffsetsToTxnResponse).ErrorCode
		}
		end := func(commit bool) kmsg.Request {
			return &kmsg.EndTxnRequest{Version: 3, TransactionalID: "a", ProducerID: p.ProducerID, Commit: commit}
		}
		newer := b.dial()
		codes := [4]int16{begin(old), newer.ask(end(commit)).(*kmsg.EndTxnResponse).ErrorCode, begin(newer)}
		old.send(end(commit))
		old.expectClosed()
		codes[3] = newer.ask(end(!commit)).(*kmsg.EndTxnResponse).ErrorCode
		if codes != [4]int16{} {
			t.Errorf("with a late commit=%v, the requests around it get the errors %v", commit, codes)
		}
	}
}

// While the brokers change and change back, the producer may end its transaction at another node,
// and begin the next one there.
func TestAnEndIsRepeatedIfTheBrokersHaveChangedSinceTheProducerSpoke(t *testing.T) {
	t.Parallel()
	var leaderEpoch atomic.Int32
	b := startBroker(t, func(o *Options) { o.LeaderEpoch = leaderEpoch.Load })
	r := b.dial()
	p := r.ask(&kmsg.InitProducerIDRequest{
		Version: 4, TransactionalID: new("a"), TransactionTimeoutMillis: 60_000, ProducerID: -1, ProducerEpoch: -1,
	}).(*kmsg.InitProducerIDResponse)
	begin := func() int16 {
		req := &kmsg.AddOffsetsToTxnRequest{TransactionalID: "a", ProducerID: p.ProducerID, Group: "g"}
		return r.ask(req).(*kmsg.AddOffsetsToTxnResponse).ErrorCode
	}
	end := func(commit bool) kmsg.Request {
		return &kmsg.EndTxnRequest{Version: 3, TransactionalID: "a", ProducerID: p.ProducerID, Commit: commit}
	}
	leaderEpoch.Add(2) // a change between two transactions costs the producer nothing
	codes := [4]int16{begin(), r.ask(end(true)).(*kmsg.EndTxnResponse).ErrorCode, begin()}
	leaderEpoch.Add(2)
	r.send(end(true))
	r.expectClosed()
	codes[3] = b.dial().ask(end(false)).(*kmsg.EndTxnResponse).ErrorCode
	if codes != [4]int16{} {
		t.Errorf("the requests around a late commit get the errors %v", codes)
	}
}
