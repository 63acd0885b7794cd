package amqp

import (
	"context"
	"fmt"
	"reflect"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	client "github.com/rabbitmq/amqp091-go"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/logtest"
	"github.com/polylog-broker/polylog/logstore/vfs"
	"github.com/polylog-broker/polylog/viewlayer/message"
	"github.com/polylog-broker/polylog/viewlayer/policy"
	"github.com/polylog-broker/polylog/viewlayer/queue"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// offerFault replaces the network for one offer.
type offerFault func(request []byte) (isAccepted, isKnown bool)

// replyPair is a caller and a server on two nodes, in a bubble.
type replyPair struct {
	*testing.T
	here                 *broker // the caller's node
	callerLog, serverLog *logtest.Order
	caller, server       *app
	queue                *topic.Topic
	replies              <-chan client.Delivery
	faults               chan offerFault // for the next offers
}

func withReplyPair(t *testing.T, f func(*replyPair)) {
	synctest.Test(t, func(t *testing.T) {
		p := &replyPair{T: t, callerLog: logtest.New(), faults: make(chan offerFault, 8)}
		p.serverLog = p.callerLog.Node()
		p.here = p.start(1, p.callerLog)
		p.server, p.caller = p.start(2, p.serverLog).app().confirming(), p.here.app("requests").confirming()
		t.Cleanup(func() { p.callerLog.Mend(); p.serverLog.Mend() })
		var err error
		p.replies, err = p.caller.consumeReplies("me", true)
		p.caller.ok(err)
		p.caller.ok(p.caller.Publish("", "requests", false, false, client.Publishing{ReplyTo: replyToName}))
		time.Sleep(time.Second)
		p.queue, err = p.here.topics.Find("/", p.server.get("requests").ReplyTo)
		p.caller.ok(err)
		f(p)
	})
}

func (p *replyPair) start(n uint64, order *logtest.Order) *broker {
	o := queue.Options{Node: fmt.Sprint("n", n), Epoch: n, Shared: true, OfferReply: p.offer}
	b := newNode(p.T, logstore.Options{FS: vfs.NewMem(), Sequencer: order}, o)
	ctx, cancel := context.WithCancel(context.Background())
	var following sync.WaitGroup
	following.Go(func() { _ = b.queues.Follow(ctx) }) // it ends with the context's error
	p.Cleanup(func() { time.Sleep(time.Second); cancel(); following.Wait() })
	return b
}

func (p *replyPair) offer(_ string, request []byte) (isAccepted, isKnown bool) {
	select {
	case fault := <-p.faults:
		return fault(request)
	default:
		return p.arrives(request)
	}
}

func (p *replyPair) arrives(request []byte) (bool, bool) {
	return p.here.queues.ReceiveReply(request), true
}

func (p *replyPair) losesResponse(request []byte) (bool, bool) {
	p.arrives(request)
	return false, false
}

func refusesOffer([]byte) (bool, bool) { return false, true }

var replyHeaders = client.Table{"text": "a", "number": int32(1)}

func (p *replyPair) publish(from *app, body string) *client.DeferredConfirmation {
	c, err := from.PublishWithDeferredConfirm("", p.queue.Name, true, false, client.Publishing{
		Headers: replyHeaders, CorrelationId: "id", DeliveryMode: client.Persistent, Body: []byte(body),
	})
	from.ok(err)
	return c
}

func (p *replyPair) reply(body string) {
	p.Helper()
	if !p.publish(p.server, body).Wait() {
		p.Fatalf("reply %q was nacked", body)
	}
}

// expect checks the new deliveries, and how many replies were stored since the start.
func (p *replyPair) expect(stored int64, bodies ...string) {
	p.Helper()
	for _, want := range bodies {
		d := next(p, p.replies)
		if string(d.Body) != want || !reflect.DeepEqual(d.Headers, replyHeaders) || d.CorrelationId != "id" ||
			d.RoutingKey != p.queue.Name || d.DeliveryMode != client.Persistent {
			p.Fatalf("got %+v, want %q", d, want)
		}
	}
	time.Sleep(time.Second)
	nothing(p, p.replies)
	if n, err := p.here.store.Next(p.queue.Shards[0]); n != stored {
		p.Fatalf("%d replies were stored, want %d: %v", n, stored, err)
	}
}

var replyOfferCases = map[string]func(*replyPair){
	"replies from both nodes are counted and not stored": func(p *replyPair) {
		p.reply("a")
		p.publish(p.caller, "b")
		p.expect(0, "a", "b")
		if n, ends := p.queue.Counts()[topic.DeliveredNoAck], p.queue.Ends(); n != 2 || len(ends) != 1 || ends[0].Messages != 2 {
			p.Errorf("counted %d deliveries and the ends %v", n, ends)
		}
	},
	"an offer does not overtake a stored reply": func(p *replyPair) {
		large := strings.Repeat("a", 70_000)
		p.callerLog.Hold()
		p.reply(large)
		p.reply("b")
		p.callerLog.Mend()
		p.expect(2, large, "b")
		p.reply("c")
		p.expect(2, "c")
	},
	"a lost response causes no duplicate, however late the copy is": func(p *replyPair) {
		p.callerLog.Hold()
		p.faults <- p.losesResponse
		p.reply("a")
		p.reply("b")
		p.publish(p.caller, "local")
		p.expect(0, "a", "local")
		p.callerLog.Mend()
		p.expect(2, "b")
	},
	"an offer that arrives after its copy is refused": func(p *replyPair) {
		late := make(chan []byte, 1)
		p.faults <- func(request []byte) (bool, bool) { late <- request; return false, false }
		p.reply("a")
		p.expect(1, "a")
		p.arrives(<-late)
		p.expect(1)
	},
	"a copy that is stored after its nack is no duplicate": func(p *replyPair) {
		p.faults <- p.losesResponse
		p.serverLog.Delay()
		confirm := p.publish(p.server, "a")
		p.expect(0, "a")
		if p.serverLog.Cut(); confirm.Wait() {
			p.Fatal("a reply with an unknown outcome was confirmed")
		}
		p.serverLog.Mend()
		p.reply("b")
		p.serverLog.Arrive()
		p.expect(1, "b")
	},
	"a batch is stored from its first refusal on": func(p *replyPair) {
		p.faults <- func(request []byte) (bool, bool) { time.Sleep(time.Second); return p.arrives(request) }
		p.faults <- p.arrives
		p.faults <- refusesOffer
		var confirms []*client.DeferredConfirmation
		for _, body := range []string{"a", "b", "c", "d"} {
			confirms = append(confirms, p.publish(p.server, body))
			synctest.Wait()
		}
		p.expect(2, "a", "b", "c", "d")
		for i, c := range confirms {
			if !c.Acked() {
				p.Errorf("reply %d has no confirm", i)
			}
		}
	},
	"a refused reply is returned if the caller has left": func(p *replyPair) { p.expectReturn(p.arrives) },
	"so is a reply without a response":                   func(p *replyPair) { p.expectReturn(p.losesResponse) },
	"a transaction holds its reply back": func(p *replyPair) {
		tx := p.here.app().transacting()
		p.publish(tx, "a")
		p.expect(0)
		tx.ok(tx.TxCommit())
		p.expect(1, "a")
	},
	"a reply with a second queue reaches both": func(p *replyPair) {
		p.server.send("", p.queue.Name, client.Table{"CC": []any{"requests"}})
		next(p, p.replies)
		p.server.holds("requests", p.queue.Name)
	},
	"a queue with dead-lettering stores replies": func(p *replyPair) {
		definition, _, err := message.ParseTable(table(p, "dead-letter-exchange", "amq.fanout"))
		p.caller.ok(err)
		_, err = p.here.server.o.Router.Policies().Put(p.Context(), policy.Policy{Vhost: "/", Name: "p", Pattern: ".", ApplyTo: "queues", Definition: definition})
		p.caller.ok(err)
		synctest.Wait()
		p.reply("a")
		p.expect(1, "a")
	},
	"a node without a majority sends no reply": func(p *replyPair) {
		if p.serverLog.Cut(); p.publish(p.server, "a").Wait() {
			p.Error("the reply was confirmed")
		}
		p.expect(0)
	},
	"a reply waits while the caller has stopped the flow": func(p *replyPair) {
		p.caller.ok(p.caller.Flow(false))
		p.reply("a")
		p.expect(1)
		p.caller.ok(p.caller.Flow(true))
		p.expect(1, "a")
	},
}

// expectReturn cancels the caller's consumer before the server's node can learn of it.
func (p *replyPair) expectReturn(fault offerFault) {
	p.serverLog.Hold()
	p.caller.ok(p.caller.Cancel("me", false))
	p.faults <- func(request []byte) (bool, bool) { p.serverLog.Mend(); return fault(request) }
	if p.reply("a"); len(p.server.returns) != 1 {
		p.Fatalf("%d returns came before the confirm", len(p.server.returns))
	}
	if r := <-p.server.returns; !reflect.DeepEqual(r.Headers, replyHeaders) {
		p.Errorf("the return has the headers %v", r.Headers)
	}
}

func TestDirectRepliesBypassTheLog(t *testing.T) {
	t.Parallel()
	for name, run := range replyOfferCases {
		t.Run(name, func(t *testing.T) { withReplyPair(t, run) })
	}
}
