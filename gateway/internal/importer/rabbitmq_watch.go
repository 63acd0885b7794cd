package importer

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/polylog-broker/polylog/gateway/internal/importapi"
)

// queueFacts is what the source's management API tells of a queue. Its counts lag by seconds.
type queueFacts struct {
	Name, Vhost    string
	Type           string
	Exclusive      bool
	Messages       int64
	Unacknowledged int64           `json:"messages_unacknowledged"`
	Arguments      json.RawMessage // RabbitMQ may write an empty table as []
	Policy         json.RawMessage `json:"effective_policy_definition"`
	Polylog        struct {
		AckPolicy string `json:"ack_policy"`
		Delayed   int64  `json:"messages_delayed"`
		Paused    bool
		MovedTo   string `json:"moved_to"`

		OpenTransaction *bool `json:"open_transaction"` // nil if the source's release does not tell
	}
}

// readFacts asks about all queues. It only warns of a failure, because no message depends on it.
func (r *RabbitMQ) readFacts(ctx context.Context) map[[2]string]queueFacts {
	var all []queueFacts
	if err := r.ask(ctx, "queues", &all); err != nil {
		r.warnOnce("the limits and the unacknowledged messages of the source's queues are not known: %v", err)
	}
	byName := map[[2]string]queueFacts{}
	for _, f := range all {
		byName[[2]string{f.Vhost, f.Name}] = f
	}
	return byName
}

// values returns the values that a queue's argument and its policies have for a key.
func (f queueFacts) values(key string) (argument, policy any) {
	var arguments, policies map[string]any
	_ = json.Unmarshal(f.Arguments, &arguments) // an empty table stays nil
	_ = json.Unmarshal(f.Policy, &policies)
	return arguments["x-"+key], policies[key]
}

// limit returns the lower of the numbers that a queue's argument and its policies have for a key.
func (f queueFacts) limit(key string) (n int64, has bool) {
	argument, policy := f.values(key)
	for _, v := range []any{argument, policy} {
		if number, is := v.(float64); is && (!has || int64(number) < n) {
			n, has = int64(number), true
		}
	}
	return n, has
}

// foresee warns of the queues that will not keep, or not take, all their messages here.
func (r *RabbitMQ) foresee(ctx context.Context) {
	facts := r.readFacts(ctx)
	takeTurns := r.Follow && len(slices.DeleteFunc(r.open(), func(q *rabbitQueue) bool { return q.isStream })) > turnsMax
	for _, q := range r.open() {
		if q.isStream && r.source.servesStreamClients() {
			r.warnOnce("the offsets that stream clients have stored at the source are NOT copied, because AMQP does not show them")
		}
		if q.isStream {
			continue
		}
		f := facts[[2]string{q.vhost, q.name}]
		q.wasHeld = f.Unacknowledged > 0
		q.isQuorum = q.isQuorum || f.Type == "quorum"
		if ms, hasTTL := f.limit("message-ttl"); hasTTL {
			q.otherExit = "a TTL"
			if takeTurns {
				r.warnOnce("%v has a TTL of %v, so messages can EXPIRE at the source while it waits for its turn; "+
					"a command of its own (-queues) reads it without a pause", q, time.Duration(ms)*time.Millisecond)
			}
		}
		if ms, has := f.limit("expires"); has {
			q.visitEvery = max(time.Duration(ms)*time.Millisecond/4, idleTime)
		}
		if r.ReadBy == ReadByBoth && !q.mayReturn(0) && (q.left > 0 || r.Follow) {
			r.leaveQueue(q, errLowLimit)
			continue
		}
		if q.isQuorum && q.deliveryLimit == 0 && (q.left > 0 || r.Follow) {
			r.warnOnce("%v has a delivery limit of 0, so its messages move one by one; RabbitMQ up to 4.2 DROPS or dead-letters "+
				"the one that is on its way if this command is killed or loses a side", q)
		}
		if ms, has := f.limit("expires"); has && (q.left > 0 || r.Follow) {
			r.warnOnce("%v expires here with its messages if it has no consumer %v after this command has ended", q, time.Duration(ms)*time.Millisecond)
		}
		most, has := f.limit("max-length")
		if !has || q.left == 0 {
			continue
		}
		var here struct {
			Ready int64 `json:"messages_ready"`
		}
		_ = r.get(ctx, q.path(), &here) // a queue that is not declared yet has no messages
		if q.left+here.Ready > most {
			r.warnOnce("%v has %d messages at the source and %d here, and a length limit of %d: it refuses or drops the others unless its consumers run here",
				q, q.left, here.Ready, most)
		}
	}
}

// foreseeUnreadable leaves the queues that the permissions at the source keep from its user. Only a dry
// run needs that: it cannot try, because a consumer would take messages.
func (r *RabbitMQ) foreseeUnreadable(file definitions) {
	var permissions []struct{ User, Vhost, Read string }
	_ = json.Unmarshal(file["permissions"], &permissions) // an absent section has none
	for _, p := range permissions {
		if p.User != r.User {
			continue
		}
		mayRead := mayMatcher(p.Read)
		for _, q := range r.queues {
			if q.vhost == p.Vhost && (q.left > 0 || q.isStream || r.Follow) && !mayRead(q.name) {
				r.leaveQueue(q, fmt.Errorf("the user %q may not read it at the source", r.User))
			}
		}
	}
}

// countsLag is how long RabbitMQ's management API may show an old count: two of its intervals.
const countsLag = 12 * time.Second

// leaveUnacknowledged names the queues of which other clients hold messages at the source. It waits
// out the lag first, because a count may be that of an import that was killed a moment ago.
func (r *RabbitMQ) leaveUnacknowledged(ctx context.Context) {
	for began := time.Now(); ; {
		facts := r.readFacts(ctx)
		count := func(q *rabbitQueue) int64 { return facts[[2]string{q.vhost, q.name}].Unacknowledged }
		held := slices.DeleteFunc(r.open(), func(q *rabbitQueue) bool {
			isOwn := q.moved > 0 && !q.wasHeld && q.consumers == 0 // the count has the messages that were just moved
			return count(q) == 0 || q.isStream || isOwn
		})
		if len(held) > 0 && r.source.Product != polylog && time.Since(began) < countsLag && pause(ctx, 2*time.Second) == nil {
			continue
		}
		for _, q := range held {
			r.leaveQueue(q, fmt.Errorf("it has %d unacknowledged messages at the source by its last count; stop its consumers there", count(q)))
		}
		return
	}
}

// checkQueue asks whether the node takes a queue's messages. That counts as a use of the queue,
// unless it is a dry run.
func (r *RabbitMQ) checkQueue(ctx context.Context, q *rabbitQueue) (answer importapi.Stored, err error) {
	route := "messages"
	if r.DryRun {
		route += "?dry_run=true"
	}
	err = r.post(ctx, q.vhost, route, importapi.Messages{Queue: q.name, Token: make([]byte, 16)}.Encode(), &answer)
	return answer, err
}

// keeper keeps the node's queues with x-expires in use while their consumers are stopped. If the
// command dies, they expire as usual.
type keeper struct {
	ctx     context.Context
	running sync.WaitGroup
	slots   chan struct{} // bounds the requests
}

func (k *keeper) keep(r *RabbitMQ, q *rabbitQueue, expires time.Duration) {
	k.running.Go(func() {
		for pause(k.ctx, min(max(expires/4, 20*time.Millisecond), time.Minute)) == nil {
			k.slots <- struct{}{}
			_, err := r.checkQueue(k.ctx, q)
			<-k.slots
			if hasStatus(err, http.StatusNotFound) { // the transfer tells of other failures
				r.leave(q.object(), err)
				return
			}
		}
	})
}
