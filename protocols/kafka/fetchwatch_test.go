package kafka

import (
	"fmt"
	"runtime"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
	"weak"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/polylog-broker/polylog/logstore/record"
	"github.com/polylog-broker/polylog/viewlayer/access"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

const pollWait = 100 * time.Millisecond

// poller is a read_committed consumer at the end of partition 0 of the topic "orders".
type poller struct {
	*broker
	conn           *rawConn
	topic          *topic.Topic
	offset         int64
	session, epoch int32 // the epoch is -1 without a session
	isCutOff       atomic.Bool
}

// send starts a fetch. The result waits for the response, and returns its partition or nil.
func (p *poller) send() func() *kmsg.FetchResponseTopicPartition {
	req := fetchRequest(12, p.topic, p.offset)
	req.MaxWaitMillis, req.IsolationLevel = int32(pollWait.Milliseconds()), readCommitted
	req.SessionID, req.SessionEpoch = p.session, p.epoch
	if p.epoch > 0 {
		req.Topics = nil
	}
	corr := p.conn.send(req)
	return func() *kmsg.FetchResponseTopicPartition {
		resp := p.conn.receive(req, corr).(*kmsg.FetchResponse)
		if p.epoch >= 0 {
			p.session, p.epoch = resp.SessionID, p.epoch+1
		}
		if len(resp.Topics) == 0 {
			return nil
		}
		return &resp.Topics[0].Partitions[0]
	}
}

func (p *poller) commitTransaction() {
	r, id := p.as("root"), "a"
	producer := r.ask(&kmsg.InitProducerIDRequest{
		Version: 4, TransactionalID: &id, TransactionTimeoutMillis: 60_000, ProducerID: -1, ProducerEpoch: -1,
	}).(*kmsg.InitProducerIDResponse)
	req := produceRequest(12, p.topic, 0, -1, batchOf(p.t, func(b *record.Builder) {
		b.SetProducer(producer.ProducerID, producer.ProducerEpoch, 0)
		b.SetTransactional(true)
	}, "x"))
	req.TransactionID = &id
	r.ask(req)
	synctest.Wait() // a waiting fetch sees the open transaction
	r.ask(&kmsg.EndTxnRequest{Version: 3, TransactionalID: id, ProducerID: producer.ProducerID, ProducerEpoch: producer.ProducerEpoch, Commit: true})
}

func TestFetchThatSkipsQuietPartitionsMissesNoChange(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		change func(*poller)
		code   int16 // codeNone: records arrive
	}{
		"a record":                {func(p *poller) { p.as("root").mustProduce(p.topic, "x") }, codeNone},
		"a committed transaction": {(*poller).commitTransaction, codeNone},
		"a deletion":              {func(p *poller) { must(p.t, p.opts.Topics.Delete(p.t.Context(), p.topic)) }, codeUnknownTopicOrPartition},
		"a new leader":            {func(p *poller) { p.isCutOff.Store(true) }, codeNotLeaderOrFollower},
		"a lost permission":       {func(p *poller) { p.revoke("orders") }, codeTopicAuthorizationFailed},
	} {
		for _, mode := range [][2]bool{{false, false}, {false, true}, {true, false}, {true, true}} {
			hasSession, isWaiting := mode[0], mode[1]
			t.Run(fmt.Sprintf("%s/session=%v/waiting=%v", name, hasSession, isWaiting), func(t *testing.T) {
				withQuietPoller(t, hasSession, func(p *poller) {
					if !isWaiting {
						c.change(p)
					}
					began, receive := time.Now(), p.send()
					if isWaiting {
						synctest.Wait()
						c.change(p)
					}
					got := receive()
					if got == nil || got.ErrorCode != c.code || (len(got.RecordBatches) > 0) != (c.code == codeNone) {
						p.t.Fatalf("the fetch got %+v", got)
					}
					if c.code == codeNone && time.Since(began) >= pollWait {
						p.t.Error("the records did not wake the fetch")
					}
				})
			})
		}
	}
}

func TestQuietPartitionIsNotReadAndGetsItsNewLogStartWithAScan(t *testing.T) {
	t.Parallel()
	withQuietPoller(t, true, func(p *poller) {
		p.trim(p.topic, 1)
		p.broker.topic("replies", nil) // a topic that the client does not read starts no scan
		began := time.Now()
		got := p.send()()
		if got != nil {
			t.Fatalf("the quiet partition was read: %+v", got)
		}
		for got == nil && time.Since(began) <= scanInterval+pollWait {
			got = p.send()()
		}
		if got == nil || got.LogStartOffset != 1 {
			t.Errorf("after %v, the fetch got %+v", time.Since(began), got)
		}
	})
}

func TestIdleConnectionFreesItsWatchesAndStillGetsRecords(t *testing.T) {
	t.Parallel()
	for _, hasSession := range []bool{false, true} {
		withQuietPoller(t, hasSession, func(p *poller) {
			var watched []weak.Pointer[partitionWatch]
			synctest.Wait()
			p.server.roster.Each(func(c *connection) {
				c.fetching <- struct{}{}
				for _, w := range c.watches.byKey {
					watched = append(watched, weak.Make(w))
				}
				<-c.fetching
			})
			if len(watched) != 1 {
				t.Fatalf("a polling consumer has %d watches", len(watched))
			}
			time.Sleep(readerIdle)
			synctest.Wait()
			runtime.GC()
			if watched[0].Value() != nil {
				t.Errorf("session=%v: an idle connection keeps its watch", hasSession)
			}
			began, receive := time.Now(), p.send()
			synctest.Wait()
			p.as("root").mustProduce(p.topic, "x")
			if got := receive(); got == nil || len(got.RecordBatches) == 0 || time.Since(began) >= pollWait {
				t.Errorf("session=%v: after %v, the next fetch got %+v", hasSession, time.Since(began), got)
			}
		})
	}
}

func withQuietPoller(t *testing.T, hasSession bool, f func(*poller)) {
	p := &poller{offset: 1, epoch: -1}
	if hasSession {
		p.epoch = 0
	}
	inBubble(t, func(o *Options) {
		withLogins(o)
		o.Successors = func() []int32 {
			if p.isCutOff.Load() {
				return []int32{7}
			}
			return nil
		}
	}, func(_ *testing.T, b *broker) {
		p.broker, p.topic = b, b.topic("orders", nil)
		b.allow(access.KindTopic, "own", access.OperationAll)
		b.allow(access.KindTopic, "orders", access.OperationAll)
		b.as("root").mustProduce(p.topic, "read")
		p.conn = b.as("ann")
		for range 3 {
			p.send()()
		}
		f(p)
	})
}
