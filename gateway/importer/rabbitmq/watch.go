package rabbitmq

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/polylog-broker/polylog/gateway/importer"
	"github.com/polylog-broker/polylog/gateway/importer/rabbitnodes"
	"github.com/polylog-broker/polylog/gateway/migration/importapi"
	"github.com/polylog-broker/polylog/internal/tick"
	"github.com/polylog-broker/polylog/viewlayer/access"
)

// queueFacts is what a management API reports about a queue.
type queueFacts struct {
	rabbitnodes.Placement
	Name, Vhost    string
	Type           string
	Exclusive      bool
	Messages       int64
	Ready          int64           `json:"messages_ready"`
	Unacknowledged int64           `json:"messages_unacknowledged"`
	Bytes          *int64          `json:"message_bytes"` // nil if the source does not report it
	PolicyName     any             `json:"policy"`
	Arguments      json.RawMessage // RabbitMQ may write an empty table as []
	Policy         json.RawMessage `json:"effective_policy_definition"`
	Polylog        struct {
		AckPolicy string `json:"ack_policy"`
		Delayed   int64  `json:"messages_delayed"`
		Paused    bool
		MovedTo   string `json:"moved_to"`

		OpenTransaction *bool `json:"open_transaction"` // nil if the source's release does not report it
	}
}

// RabbitMQ's plain list of queues comes from its statistics, which lag by seconds and can be turned
// off. These two lists come from the queues. One has their policies, and the other their counts.
const (
	policiesQuery = "?disable_stats=true"
	countsQuery   = policiesQuery + "&enable_queue_totals=true"
)

func (r *RabbitMQ) listQueues(ctx context.Context, query string) (map[[2]string]queueFacts, error) {
	if r.source.Product == polylog { // its plain list has both, and does not lag
		query = ""
	}
	var all []queueFacts
	err := r.ask(ctx, "queues"+query, &all)
	return byName(all), err
}

func byName(all []queueFacts) map[[2]string]queueFacts {
	named := map[[2]string]queueFacts{}
	for _, f := range all {
		named[[2]string{f.Vhost, f.Name}] = f
	}
	return named
}

// readFacts reads the limits and sizes of all queues. A failure is only a warning. A limit that the
// source does not report counts as absent, so compareLimits assumes the worst.
func (r *RabbitMQ) readFacts(ctx context.Context) map[[2]string]queueFacts {
	facts, err := r.listQueues(ctx, "")
	if r.source.Product != polylog {
		fresh, freshErr := r.listQueues(ctx, policiesQuery)
		err = cmp.Or(err, freshErr)
		for key, f := range fresh {
			plain := facts[key]
			f.Messages, f.Bytes = plain.Messages, plain.Bytes
			if f.Policy == nil { // before 4.2.5, only the plain list has the definition
				f.Policy = plain.Policy
			}
			facts[key] = f
		}
	}
	if err != nil {
		r.WarnOnce("the limits of the source's queues are not all known, so a queue stays there if a limit here could drop its messages: %v", err)
	}
	return facts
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

// foresee warns about the queues that will not keep or accept all their messages here.
func (r *RabbitMQ) foresee(ctx context.Context) error {
	var allHere []queueFacts
	if err := r.Persist(ctx, func() error { return r.Get(ctx, "/api/queues", &allHere) }); err != nil {
		return err
	}
	facts, factsHere := r.readFacts(ctx), byName(allHere)
	var delays []string
	for _, q := range r.open() {
		if q.isStream && r.source.servesStreamClients() {
			r.WarnOnce("the offsets that stream clients have stored at the source are NOT copied, because AMQP does not show them")
		}
		f := facts[[2]string{q.vhost, q.name}]
		if q.isStream {
			q.retention = f.retention()
			continue
		}
		if name, _ := f.PolicyName.(string); name != "" && f.Policy == nil {
			r.WarnOnce("the source's statistics do not show what the policy '%s' in vhost '%s' sets; "+
				"if it has `expires`, its queues can EXPIRE there while they wait", name, q.vhost)
		}
		q.isQuorum = q.isQuorum || f.Type == "quorum"
		if ms, hasTTL := f.limit("message-ttl"); hasTTL {
			q.otherExit, q.isUrgent = "a TTL", ms < urgentTTL.Milliseconds()
		}
		if f.delay() > 0 && !r.DryRun && (q.left > 0 || r.Follow) { // a dry run has already listed them all
			delays = append(delays, f.describeDelay())
		}
		if ms, has := f.limit("expires"); has {
			q.visitEvery = max(time.Duration(ms)*time.Millisecond/4, idleTime)
		}
		if r.ReadBy == ReadByBoth && !q.survives(returnsNeeded) && (q.left > 0 || r.Follow) {
			r.leaveQueue(q, errLowLimit)
			continue
		}
		here := factsHere[[2]string{q.vhost, q.name}] // a dry run has not declared the queue
		_, dropsByCount := here.dropsAt("max-length")
		_, dropsBySize := here.dropsAt("max-length-bytes")
		q.isDelay = f.delay() > 0 && here.delay() == f.delay() && !dropsByCount && !dropsBySize
		if q.left > 0 || r.Follow {
			if err := r.compareLimits(q, f, here); err != nil {
				r.leaveQueue(q, err)
				continue
			}
		}
		if q.isQuorum && q.deliveryLimit == 0 && (q.left > 0 || r.Follow) {
			r.WarnOnce("%v has a delivery limit of 0, so its messages move one by one; RabbitMQ up to 4.2 DROPS or dead-letters "+
				"the message in flight if this command is killed or loses a connection", q)
		}
		if ms, has := f.limit("expires"); has && (q.left > 0 || r.Follow) {
			r.WarnOnce("%v expires here with its messages if it has no consumer %v after this command has ended", q, time.Duration(ms)*time.Millisecond)
		}
		if most, has := f.limit("max-length"); has && q.left > 0 && q.left+here.Ready > most {
			r.WarnOnce("%v has %d messages at the source and %d here, and a length limit of %d: it refuses or drops the others unless its consumers run here",
				q, q.left, here.Ready, most)
		}
	}
	r.warnOfDelays(delays)
	return nil
}

// dropsAt returns a key's limit if the queue drops messages at it, rather than rejecting them.
func (f queueFacts) dropsAt(key string) (n int64, drops bool) {
	n, drops = f.limit(key)
	overflow, ofPolicy := f.values("overflow")
	if overflow == nil {
		overflow = ofPolicy
	}
	return n, drops && (key == "message-ttl" || overflow == nil || overflow == "drop-head")
}

// shortTTL is the minimum time in which an operator can be expected to start the consumers.
const shortTTL = time.Hour

// compareLimits warns about the limits at which a queue drops messages here that the source keeps.
// It returns an error if the migration would hit such a limit, because the source deletes the
// messages that were imported.
func (r *RabbitMQ) compareLimits(q *rabbitQueue, there, here queueFacts) error {
	if r.DryRun && r.Definitions { // the import may replace the policies
		here.Policy = nil
	}
	there.Policy = r.source.enforcedPolicy(there)
	for _, key := range []string{"max-length", "message-ttl", "max-length-bytes"} {
		limit, drops := here.dropsAt(key)
		if atSource, dropsToo := there.dropsAt(key); !drops || dropsToo && atSource <= limit {
			continue
		}
		difference := fmt.Sprintf("%s=%d here, which DROPS messages that the source keeps", key, limit)
		if key == "max-length" && q.left+here.Ready > limit || key == "message-ttl" && limit < shortTTL.Milliseconds() ||
			key == "max-length-bytes" && !r.bytesFit(q, there, here, limit) {
			return fmt.Errorf("it has %s; remove that during the migration, or set it at the source too", difference)
		}
		r.WarnOnce("%v has %s", q, difference)
	}
	return nil
}

// bytesFit reports whether the bodies on both sides are known to stay within a limit. RabbitMQ's
// size is stale if it counts fewer messages than the queue has. A Polylog source reports only the
// size of its records, which may be compressed.
func (r *RabbitMQ) bytesFit(q *rabbitQueue, there, here queueFacts, limit int64) bool {
	if q.left == 0 {
		return true
	}
	if here.Ready > 0 && here.Bytes != nil {
		limit -= *here.Bytes
	}
	return r.source.Product != polylog && there.Bytes != nil && there.Messages >= q.left && *there.Bytes <= limit
}

// foreseeUnreadable skips the queues that the importer's user may not read at the source. Only a
// dry run needs this check, because it cannot try consuming without taking messages.
func (r *RabbitMQ) foreseeUnreadable(file definitions) {
	var permissions []struct{ User, Vhost, Read string }
	_ = json.Unmarshal(file["permissions"], &permissions) // an absent section has no entries
	for _, p := range permissions {
		if p.User != r.User {
			continue
		}
		mayRead := mayMatcher(access.CompilePattern(p.Read))
		for _, q := range r.queues {
			if q.vhost == p.Vhost && (q.left > 0 || q.isStream || r.Follow) && !mayRead(q.name) {
				r.leaveQueue(q, fmt.Errorf("the user %q may not read it at the source", r.User))
			}
		}
	}
}

// countsLag is how long RabbitMQ may show a stale count for a quorum queue: slightly more than the
// interval at which those queues report.
const countsLag = 6 * time.Second

// leaveUnacknowledged reports the queues that have messages other than ready ones at the source. It
// trusts only counts that are newer than the end of the transfers. An older count may include the
// import's own messages, and miss those of other consumers.
func (r *RabbitMQ) leaveUnacknowledged(ctx context.Context, transferred time.Time) error {
	queues := slices.DeleteFunc(slices.Concat(r.open(), r.unread), func(q *rabbitQueue) bool { return q.isStream })
	lags := r.source.Product != polylog
	if lags && slices.ContainsFunc(queues, func(q *rabbitQueue) bool { return q.isQuorum }) {
		if err := tick.Sleep(ctx, time.Until(transferred.Add(countsLag))); err != nil {
			return err
		}
	}
	for {
		counts, err := r.listQueues(ctx, countsQuery)
		if err != nil {
			return err
		}
		why := func(q *rabbitQueue) error { return r.checkAllReady(counts[[2]string{q.vhost, q.name}]) }
		held := slices.DeleteFunc(slices.Clone(queues), func(q *rabbitQueue) bool { return why(q) == nil })
		if len(held) == 0 || !lags || time.Since(transferred) >= 2*countsLag { // a busy source reports late
			for _, q := range held {
				r.leaveQueue(q, why(q))
			}
			return nil
		}
		if err := tick.Sleep(ctx, 2*time.Second); err != nil {
			return err
		}
	}
}

// checkAllReady returns an error if a queue counts messages that no consumer can get. A quorum
// queue that dead-letters at least once keeps each dead letter until its targets have confirmed it.
func (r *RabbitMQ) checkAllReady(f queueFacts) error {
	switch others := f.Messages - f.Ready; {
	case f.Unacknowledged > 0:
		return fmt.Errorf("it has %d unacknowledged messages at the source by its last count; stop its consumers there", f.Unacknowledged)
	case others > 0 && r.source.Product != polylog: // checkForPolylog reports the retries
		return fmt.Errorf("it holds %d messages at the source that are not ready, such as dead letters that no queue has taken; "+
			"give them a target there, and run this command again", others)
	}
	return nil
}

// checkQueue asks whether the node accepts a queue's messages. That counts as a use of the queue,
// unless it is a dry run.
func (r *RabbitMQ) checkQueue(ctx context.Context, q *rabbitQueue, dryRun bool) (answer importapi.Stored, err error) {
	route := "messages"
	if dryRun {
		route += "?dry_run=true"
	}
	err = r.Post(ctx, q.vhost, route, importapi.Messages{Queue: q.name, Token: make([]byte, 16)}.Encode(), &answer)
	return answer, err
}

// keeper keeps the node's queues with x-expires in use while their consumers are stopped. If the
// importer dies, they expire as usual.
type keeper struct {
	ctx     context.Context
	running sync.WaitGroup
	slots   chan struct{} // limits the concurrent requests
}

func (k *keeper) keep(r *RabbitMQ, q *rabbitQueue, expires time.Duration) {
	k.running.Go(func() {
		for tick.Sleep(k.ctx, min(max(expires/4, 20*time.Millisecond), time.Minute)) == nil {
			k.slots <- struct{}{}
			_, err := r.checkQueue(k.ctx, q, r.DryRun)
			<-k.slots
			if importer.HasStatus(err, http.StatusNotFound) { // the transfer reports other failures
				r.Leave(q.object(), err)
				return
			}
		}
	})
}
