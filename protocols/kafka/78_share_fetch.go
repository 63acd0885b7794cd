package kafka

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/budget"
	"github.com/polylog-broker/polylog/logstore/record"
	"github.com/polylog-broker/polylog/viewlayer/group"
	"github.com/polylog-broker/polylog/viewlayer/queue"
	"github.com/polylog-broker/polylog/viewlayer/quota"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// ShareFetch (78): v1 and v2 (KIP-932). v2 can renew locks (KIP-1222), and can ask for no more than
// MaxRecords (KIP-1206), which every response here respects.

// shareResponseMax limits the records in a response while memory is not tight.
const shareResponseMax = 8 << 20

type shareFetch struct {
	*call
	req      *kmsg.ShareFetchRequest
	session  *shareSession
	terms    group.ShareTerms
	parts    map[topic.ID]map[int32]bool // the partitions to fetch from
	results  map[fetchKey]*kmsg.ShareFetchResponseTopicPartition
	acquired []queue.Acquired
	acked    []*kmsg.ShareFetchResponseTopicPartition // the partitions whose acknowledgements are ordered but not yet durable

	successors *layout // set by redirect
}

// shareFetch applies the acknowledgements that the request carries, and then acquires records.
func (c *call) shareFetch() {
	req := c.req.(*kmsg.ShareFetchRequest)
	f := &shareFetch{call: c, req: req, results: map[fetchKey]*kmsg.ShareFetchResponseTopicPartition{}}
	if err := f.begin(); err != nil {
		c.refuseWith(err)
		return
	}
	durable := make(chan error, 1)
	f.acknowledge()
	if len(f.acked) > 0 {
		c.server.durable.awaitAll(func(err error) { durable <- err })
	} else {
		durable <- nil
	}
	if req.ShareSessionEpoch == closingEpoch {
		c.conn.closeShareSession(f.session, queue.ChannelClosed)
	}
	select {
	case c.conn.fetching <- struct{}{}:
	case <-c.conn.ctx.Done():
		c.respondNothing()
		return
	}
	c.conn.work.Go(func() {
		defer func() { <-c.conn.fetching }()
		if req.ShareSessionEpoch != closingEpoch && !req.IsRenewAck {
			f.acquire()
		}
		select {
		case err := <-durable:
			f.answer(err)
		case <-c.conn.ctx.Done():
			c.respondNothing()
		}
	})
}

// begin finds the session, and changes its partitions.
func (f *shareFetch) begin() (err error) {
	req, wanted := f.req, map[fetchKey]bool{}
	for _, t := range req.Topics {
		for _, p := range t.Partitions {
			if req.ShareSessionEpoch == openingEpoch && len(p.AcknowledgementBatches) > 0 {
				return &unfulfilledError{codeInvalidRequest, "the request that opens a share session cannot acknowledge"}
			}
			wanted[fetchKey{id: t.TopicID, partition: p.Partition}] = true
		}
	}
	if len(wanted) > sharePartsMax {
		return errManyShareParts
	}
	for _, t := range req.ForgottenTopicsData {
		for _, p := range t.Partitions {
			wanted[fetchKey{id: t.TopicID, partition: p}] = false
		}
	}
	if f.session, err = f.shareSession(text(req.GroupID), text(req.MemberID), req.ShareSessionEpoch); err != nil {
		return err
	}
	f.terms = f.server.opts.Groups.ShareTerms(f.conn.namespace, f.session.key.group)
	if req.ShareSessionEpoch != closingEpoch {
		f.parts, err = f.server.shares.change(f.session, wanted, f.server.memory)
	}
	return err
}

// result returns a partition's entry in the response, and adds it if necessary.
func (f *shareFetch) result(id topic.ID, part int32) *kmsg.ShareFetchResponseTopicPartition {
	key := fetchKey{id: id, partition: part}
	if f.results[key] == nil {
		f.results[key] = &kmsg.ShareFetchResponseTopicPartition{
			Partition: part, Records: []byte{}, CurrentLeader: kmsg.ShareFetchResponseTopicPartitionCurrentLeader{LeaderID: -1, LeaderEpoch: -1},
		}
	}
	return f.results[key]
}

func (f *shareFetch) fail(id topic.ID, part int32, err error) {
	r := f.result(id, part)
	r.ErrorCode, r.ErrorMessage = leaderRule.code(err), errorMessage(err)
}

func (f *shareFetch) acknowledge() {
	var parts []queue.PartitionAcknowledgements
	for _, t := range f.req.Topics {
		for _, p := range t.Partitions {
			f.result(t.TopicID, p.Partition)
			if len(p.AcknowledgementBatches) == 0 {
				continue
			}
			batches := make([]ackBatch, len(p.AcknowledgementBatches))
			for i, b := range p.AcknowledgementBatches {
				batches[i] = ackBatch(b)
			}
			parts = append(parts, acknowledgements(t.TopicID, p.Partition, batches, f.req.IsRenewAck))
		}
	}
	f.call.acknowledge(f.session, parts, f.terms)
	for _, p := range parts {
		if p.Err == nil {
			f.acked = append(f.acked, f.result(p.Topic, p.Partition))
		} else {
			failAcknowledgement(f.result(p.Topic, p.Partition), p.Err)
		}
	}
}

func failAcknowledgement(r *kmsg.ShareFetchResponseTopicPartition, err error) {
	r.AcknowledgeErrorCode, r.AcknowledgeErrorMessage = leaderRule.code(err), errorMessage(err)
}

// acquire takes records from the session's partitions. A permission change or shutdown ends it.
func (f *shareFetch) acquire() {
	if successors := f.conn.successors(); successors != nil {
		f.redirect(successors)
		return
	}
	if f.server.isCutOff() {
		f.slowDown() // the next leader may be partitioned too, and redirect the client back here
		for id, parts := range f.parts {
			for part := range parts {
				f.fail(id, part, errCutOff)
			}
		}
		return
	}
	readable := f.subscribe()
	if f.req.MaxRecords <= 0 || f.req.MaxBytes <= 0 {
		return
	}
	terms := queue.ShareFetch{
		Records: int(f.req.MaxRecords), Lock: f.terms.Lock, DeliveryLimit: f.terms.DeliveryLimit, LocksMax: f.terms.LocksMax,
		Bytes: min(int(f.req.MaxBytes), f.server.opts.Limits.ResponseBytes, f.server.memory.Window(budget.Outgoing, shareResponseMax)),
	}
	terms.Bytes = f.meter.Portion(quota.Fetch, terms.Bytes)
	if readable {
		terms.Wait = time.Duration(f.req.MaxWaitMillis) * time.Millisecond
	}
	ctx, cancel := context.WithCancel(f.conn.ctx)
	defer cancel()
	go func() {
		select {
		case <-f.conn.reviews.changed:
		case <-f.server.redirecting:
		case <-f.server.draining:
		case <-ctx.Done():
		}
		cancel()
	}()
	f.acquired = f.session.Fetch(ctx, terms)
	for _, a := range f.acquired {
		if a.Err != nil {
			f.fail(a.Topic.ID, a.Partition, a.Err)
			continue
		}
		r := f.result(a.Topic.ID, a.Partition)
		r.Records, r.ErrorCode, r.ErrorMessage = a.Batches, codeNone, nil // the partition may be new
		f.noteSent(&a)
		for _, g := range a.Ranges {
			r.AcquiredRecords = append(r.AcquiredRecords, kmsg.ShareFetchResponseTopicPartitionAcquiredRecord{
				FirstOffset: g.First, LastOffset: g.Last, DeliveryCount: int16(min(g.Deliveries, math.MaxInt16)),
			})
		}
	}
}

// noteSent gives acquired batches their leader epochs, and counts them as fetched.
func (f *shareFetch) noteSent(a *queue.Acquired) {
	t := a.Topic.Latest()
	history := f.server.opts.Epochs.Of(t.Shards[a.Partition])
	for b, rest, err := record.ParseTrusted(a.Batches); err == nil; b, rest, err = record.ParseTrusted(rest) {
		history.Stamp(b)
	}
	for _, r := range a.Ranges {
		t.Count(topic.Fetched, int(r.Last-r.First+1))
		if queue.Competes(t, f.session.key.group) {
			t.CountTakenByShare(int(r.Last - r.First + 1))
		}
	}
	f.meter.Charge(quota.Fetch, float64(len(a.Batches)))
	f.server.stats.fetchedBytes.Add(int64(len(a.Batches)))
}

// subscribe makes the session read the partitions that the client may read, and reports whether it
// may read all of them. The other partitions get their errors.
func (f *shareFetch) subscribe() (all bool) {
	ctx, cancel := f.commitContext()
	defer cancel()
	topics, failed := map[topic.ID]queue.ShareTopic{}, map[topic.ID]error{}
	if f.req.ShareSessionEpoch == openingEpoch {
		f.server.catchUp(ctx) // after a failure, a lagging node reports the group or topic as missing
	}
	for id, parts := range f.parts {
		t, err := f.conn.sharedTopic(f.session.key.group, id)
		if err == nil && f.terms.Conflict != nil && queue.Competes(t, f.session.key.group) {
			err = fmt.Errorf("%w; remove the setting with 'polylog group set'", f.terms.Conflict)
			f.slowDown()
		}
		if err != nil {
			failed[id] = err
			continue
		}
		topics[id] = queue.ShareTopic{Topic: t, Partitions: parts}
	}
	refused := f.session.Subscribe(ctx, topics, func(t *topic.Topic) ([]int64, logstore.Condition, error) { return f.start(ctx, t) })
	all = true
	for id, parts := range f.parts {
		for part := range parts {
			err := cmp.Or(failed[id], refused[id])
			if err == nil {
				_, err = partition(topics[id].Topic, part)
			}
			if err != nil {
				f.fail(id, part, err)
				all = false
			}
		}
	}
	return all
}

// start returns the offsets at which the group begins to read a topic. It implements
// queue.ShareStart.
func (f *shareFetch) start(ctx context.Context, t *topic.Topic) (starts []int64, _ logstore.Condition, err error) {
	groups, name := f.server.opts.Groups, f.session.key.group
	if err := f.server.catchUp(ctx); err != nil {
		return nil, logstore.Condition{}, err
	}
	exists, err := groups.IsShareGroup(f.conn.namespace, name)
	if err == nil {
		starts, err = groups.ShareBeginning(ctx, name, t)
	}
	return starts, exists, err
}

// redirect refuses all partitions, and names their next leaders.
func (f *shareFetch) redirect(to *layout) {
	f.successors = to
	for id, parts := range f.parts {
		for part := range parts {
			f.fail(id, part, &unfulfilledError{codeNotLeaderOrFollower, errDrain.Error()})
			leader := &f.result(id, part).CurrentLeader
			leader.LeaderID, leader.LeaderEpoch = to.leader(id, part), to.epoch
		}
	}
}

// answer responds. lost says why the acknowledgements are not known to be durable.
func (f *shareFetch) answer(lost error) {
	resp := f.req.ResponseKind().(*kmsg.ShareFetchResponse)
	resp.AcquisitionLockTimeoutMillis = int32(f.terms.Lock.Milliseconds())
	for i := 0; lost != nil && i < len(f.acked); i++ {
		failAcknowledgement(f.acked[i], lost)
	}
	byTopic := map[topic.ID][]kmsg.ShareFetchResponseTopicPartition{}
	for key, r := range f.results {
		byTopic[key.id] = append(byTopic[key.id], *r)
	}
	for id, parts := range byTopic {
		resp.Topics = append(resp.Topics, kmsg.ShareFetchResponseTopic{TopicID: id, Partitions: parts})
	}
	for i := 0; f.successors != nil && i < len(f.successors.brokers); i++ {
		b := f.successors.brokers[i]
		resp.NodeEndpoints = append(resp.NodeEndpoints, kmsg.ShareFetchResponseNodeEndpoint{NodeID: b.ID, Host: b.Host, Port: b.Port, Rack: textOrNull(b.Rack)})
	}
	f.respond(resp)
	for i := range f.acquired {
		f.acquired[i].Free()
	}
}
