package kafka

import (
	"context"
	"crypto/rand"
	"fmt"
	"net"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/logtest"
	"github.com/polylog-broker/polylog/logstore/record"
	"github.com/polylog-broker/polylog/viewlayer/exchange"
	"github.com/polylog-broker/polylog/viewlayer/group"
	"github.com/polylog-broker/polylog/viewlayer/message"
	"github.com/polylog-broker/polylog/viewlayer/queue"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// slowNode is a node of a cluster in a bubble, and a client whose commits a test can hold up.
type slowNode struct {
	*node
	r      *rawConn
	router *exchange.Router
	plain  *topic.Topic
	first  *topic.Topic // of the request that holds up the others
}

func withSlowNode(t *testing.T, f func(*testing.T, *slowNode)) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n := &slowNode{node: &node{seat: logtest.New()}}
		(&cluster{t: t, live: []*node{n.node}}).open(n.node)
		o := &n.opts
		var err error
		n.router, err = exchange.Open(t.Context(), exchange.Options{Topics: o.Topics, NewID: func() topic.ID { return topic.ID([]byte(rand.Text())) }})
		must(t, err)
		o.Queues, err = queue.Open(t.Context(), queue.Options{
			Store: o.Store, Topics: o.Topics, Router: n.router, Node: "n", Epoch: 1, Shared: true, Now: time.Now, After: time.After, Go: func(f func()) { go f() },
		})
		must(t, err)
		o.Gate, o.Router, o.Brokers = o.Queues, n.router, func(net.Conn) []Broker { return []Broker{{}} }
		n.server = New(n.opts)
		t.Cleanup(n.stop)
		n.r, n.plain, n.first = n.dial(), n.topic("plain", nil), n.topic("first", nil)
		f(t, n)
	})
}

// limited declares a queue with a length limit, and binds it to amq.direct by its name.
func (n *slowNode) limited(name string, length int64, overflow string) *topic.Topic {
	var table message.TableBuilder
	table.Int64("x-max-length", length)
	table.Text("x-overflow", overflow)
	args, err := table.Table()
	_, refused := n.opts.Queues.Declare(n.t.Context(), queue.Declaration{Namespace: "/", Name: name, Durable: true, Arguments: args})
	t, missing := n.opts.Topics.Find("/", name)
	must(n.t, err, refused, missing, n.router.Bind(n.t.Context(), exchange.Binding{Namespace: "/", Source: "amq.direct", Destination: name, Key: name}))
	return t
}

func (n *slowNode) routed(to string) *topic.Topic {
	return n.topic("to-"+to, func(s *topic.Spec) { s.Config = map[string]string{topic.ConfigRouteExchange: to} })
}

// keyed returns a request with one record for each key.
func (n *slowNode) keyed(t *topic.Topic, keys ...string) kmsg.Request {
	return produceRequest(9, t, 0, -1, batchOf(n.t, func(b *record.Builder) {
		b.SetCodec(record.LZ4)
		for _, key := range keys {
			b.Append(1, []byte(key), []byte(key), nil)
		}
	}))
}

// hold sends the requests while an earlier commit is on its way.
func (n *slowNode) hold(requests ...kmsg.Request) {
	n.seat.Hold()
	n.r.send(produceRequest(9, n.first, 0, 0, batchOf(n.t, nil, "x")))
	for _, req := range requests {
		n.r.send(req)
	}
	synctest.Wait()
}

// expect lets the held requests go on. It checks their round trips, and the first partition of each
// answer: a produced offset, or a negated error code.
func (n *slowNode) expect(requests []kmsg.Request, trips int, want ...int16) {
	n.t.Helper()
	before := n.seat.Len()
	n.seat.Release()
	var got []int16
	for i, req := range requests {
		switch resp := n.r.receive(req, n.r.corr-int32(len(requests)-1-i)).(type) {
		case *kmsg.ProduceResponse:
			p := resp.Topics[0].Partitions[0]
			got = append(got, int16(max(p.BaseOffset, 0))-p.ErrorCode)
		case *kmsg.OffsetCommitResponse:
			got = append(got, -resp.Topics[0].Partitions[0].ErrorCode)
		}
	}
	if took := n.seat.Len() - before; took != trips || !slices.Equal(got, want) {
		n.t.Errorf("answers %v after %d round trips, want %v after %d", got, took, want, trips)
	}
}

func (n *slowNode) expectRecords(t *topic.Topic, want int64) {
	n.t.Helper()
	if got, err := n.store.Next(t.Shards[0]); got != want {
		n.t.Errorf("'%s' has got %d records, want %d: %v", t.Name, got, want, err)
	}
}

func TestWaitingRequestsShareACommitInEveryKindOfTopic(t *testing.T) {
	withSlowNode(t, func(t *testing.T, n *slowNode) {
		target := n.limited("target", 100, "reject-publish")
		ranked := n.topic("ranked", func(s *topic.Spec) {
			s.Partitions, s.Priorities = 2, &topic.Priorities{Max: 1, Of: []uint8{0, 1}}
		})
		split := batchOf(t, func(b *record.Builder) {
			b.Append(1, nil, nil, []record.RecordHeader{{Key: []byte("x-priority"), Value: []byte("1")}})
		}, "ordinary")
		kinds := []*topic.Topic{n.plain, n.routed("amq.direct"), n.limited("drops", 100, "drop-head"), n.limited("refuses", 100, "reject-publish")}
		var requests []kmsg.Request
		var want []int16
		for offset := range int16(20) {
			requests, want = append(requests, produceRequest(9, ranked, 0, -1, split)), append(want, 0)
			for _, tp := range kinds {
				requests, want = append(requests, n.keyed(tp, "target")), append(want, offset)
			}
		}
		n.hold(requests...)
		n.expect(requests, 2, want...) // the admission catches up first
		n.expectRecords(target, 20)
		n.expectRecords(ranked, 20)
	})
}

func TestARefusedBatchLeavesItsRoomAndItsCommitToOthers(t *testing.T) {
	for _, isRouted := range []bool{false, true} {
		t.Run(fmt.Sprint("routed=", isRouted), func(t *testing.T) {
			withSlowNode(t, func(t *testing.T, n *slowNode) {
				q := n.limited("q", 3, "reject-publish")
				to := q
				if isRouted {
					to = n.routed("amq.direct")
				}
				requests := []kmsg.Request{
					n.keyed(to, "q"), n.keyed(to, "q", "q", "q"), n.keyed(n.plain, "q"), n.keyed(to, "q", "q"), n.keyed(to, "q"), n.keyed(to, "q"), n.keyed(n.plain, "q"),
				}
				n.hold(requests...)
				n.expect(requests, 3, 0, -codePolicyViolation, 0, 1, -codePolicyViolation, -codePolicyViolation, 1)
				n.expectRecords(q, 3)
				n.expectRecords(to, 3)
			})
		})
	}
}

func TestBatchesThatCannotBeRoutedFailAlone(t *testing.T) {
	withSlowNode(t, func(t *testing.T, n *slowNode) {
		q, good, bad := n.limited("q", 100, "drop-head"), n.routed("amq.direct"), n.routed("missing")
		requests := []kmsg.Request{
			n.keyed(good, "q"), n.keyed(bad, "q"), n.keyed(good, "q", strings.Repeat("k", 300)), n.keyed(bad, "q"),
			n.keyed(&topic.Topic{Name: "unknown"}, "q"), n.keyed(good, "q"),
		}
		n.hold(requests...)
		n.expect(requests, 2, 0, -codePolicyViolation, -codeInvalidRecord, -codePolicyViolation, -codeUnknownTopicOrPartition, 1)
		n.expectRecords(q, 2)
	})
}

func (n *slowNode) sequences(t *topic.Topic, all ...int32) (requests []kmsg.Request) {
	for _, sequence := range all {
		requests = append(requests, produceRequest(9, t, 0, -1, sequenced(n.t, 7, 0, sequence, "x")))
	}
	return requests
}

func TestIdempotentBatchesOfAPartitionShareACommit(t *testing.T) {
	withSlowNode(t, func(t *testing.T, n *slowNode) {
		requests := n.sequences(n.plain, 0, 1, 2, 3, 4)
		n.hold(requests...)
		n.expect(requests, 1, 0, 1, 2, 3, 4)

		requests = n.sequences(n.plain, 3, 4, 5, 6, 6, 8)
		n.hold(requests...)
		n.expect(requests, 2, 3, 4, 5, 6, 6, -codeOutOfOrderSequenceNumber)
		n.expectRecords(n.plain, 7)
	})
}

func TestLargeRequestsForADirectTopicShareAnUpload(t *testing.T) {
	withSlowNode(t, func(t *testing.T, n *slowNode) {
		n.store.StartPacking(logstore.Packing{Permit: func(context.Context) (string, logstore.Condition, error) {
			return "packs/", logstore.KeyAbsent("closed"), nil
		}})
		direct := n.topic("direct", func(s *topic.Spec) { s.Config = map[string]string{topic.ConfigRemoteWrite: "direct"} })
		var requests []kmsg.Request
		for sequence := range int32(4) {
			requests = append(requests, produceRequest(9, direct, 0, -1, sequenced(t, 7, 0, sequence, strings.Repeat("x", 900_000))))
		}
		n.hold(requests...)
		n.expect(requests, 1, 0, 1, 2, 3)
		if stats := n.store.PackStats(); stats.Packs != 1 {
			t.Errorf("%+v", stats)
		}
	})
}

func TestWaitingBatchDoesNotOvertakeAFailedFirstBatch(t *testing.T) {
	withSlowNode(t, func(t *testing.T, n *slowNode) {
		raw := sequenced(t, 7, 0, 0, "x")
		requests := n.sequences(n.plain, 0, 1)
		requests[0] = produceRequest(9, n.plain, 0, -1, damaged(raw, len(raw)-2, 'y'))
		n.hold(requests...)
		n.expect(requests, 1, -codeCorruptMessage, -codeNotEnoughReplicas)
	})
}

func TestOnlyRequestsWithoutAnswersAreStoredForAClientThatHasGone(t *testing.T) {
	withSlowNode(t, func(t *testing.T, n *slowNode) {
		for _, acks := range []int16{0, -1} {
			req := produceRequest(9, n.plain, 0, acks, batchOf(t, nil, "x"))
			n.r = n.dial()
			n.hold(req, req, req)
			n.r.conn.Close()
			synctest.Wait()
			n.seat.Release()
			synctest.Wait()
			n.expectRecords(n.plain, 3)
		}
	})
}

func TestARequestSeesTheWritesBeforeIt(t *testing.T) {
	withSlowNode(t, func(t *testing.T, n *slowNode) {
		list := listRequest(7, n.plain.Name, timeLatest)
		n.hold(produceRequest(9, n.plain, 0, 0, batchOf(t, nil, "x")), list)
		n.seat.Release()
		if p := n.r.receive(list, n.r.corr).(*kmsg.ListOffsetsResponse).Topics[0].Partitions[0]; p.Offset != 1 {
			t.Errorf("the end is %d (error %d)", p.Offset, p.ErrorCode)
		}
	})
}

func TestAConnectionIsNotReadBeyondItsNextCommit(t *testing.T) {
	withSlowNode(t, func(t *testing.T, n *slowNode) {
		n.hold()
		one := n.r.f.AppendRequest(nil, produceRequest(9, n.plain, 0, 0, batchOf(t, nil, strings.Repeat("x", 100<<10))), 0)
		go n.r.conn.Write(slices.Repeat(one, 40))
		synctest.Wait()
		if read := n.server.stats.bytesIn.Load(); read > int64(produceBytes+len(one)) {
			t.Errorf("%d bytes were read", read)
		}
		n.seat.Release()
		synctest.Wait()
		n.expectRecords(n.plain, 40)
	})
}

func TestWaitingOffsetCommitsShareACommit(t *testing.T) {
	withSlowNode(t, func(t *testing.T, n *slowNode) {
		commitAt5(n.r, n.plain, "g")
		commit := func(tp *topic.Topic, offset int64, metadata string) kmsg.Request {
			req := kmsg.NewPtrOffsetCommitRequest()
			req.Version, req.Group, req.Generation = 8, "g", -1
			req.Topics = []kmsg.OffsetCommitRequestTopic{{Topic: tp.Name, Partitions: []kmsg.OffsetCommitRequestTopicPartition{{Offset: offset, Metadata: &metadata}}}}
			return req
		}
		requests := []kmsg.Request{
			commit(n.plain, 9, ""), commit(&topic.Topic{Name: "unknown"}, 1, ""), commit(n.plain, 7, ""),
			commit(n.plain, 8, strings.Repeat("m", 5000)), commit(n.first, 3, ""),
		}
		n.hold(requests...)
		n.expect(requests, 1, 0, -codeUnknownTopicOrPartition, 0, -codeOffsetMetadataTooLarge, 0)
		for tp, want := range map[*topic.Topic]int64{n.plain: 7, n.first: 3} {
			if b, _, err := n.opts.Groups.Fetch("/", "g", group.TopicPartition{Topic: tp.ID}); b.Offset != want {
				t.Errorf("the offset in '%s' is %d, want %d: %v", tp.Name, b.Offset, want, err)
			}
		}
	})
}
