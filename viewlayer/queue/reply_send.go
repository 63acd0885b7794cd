package queue

import (
	"github.com/polylog-broker/polylog/logstore/record"
	"github.com/polylog-broker/polylog/viewlayer/message"
	"github.com/polylog-broker/polylog/viewlayer/publish"
	"github.com/polylog-broker/polylog/viewlayer/queue/internal/replies"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// SendReply tries to deliver a direct reply to the consumer of t without storing it. The
// publisher's earlier messages must be committed. Unless done, the caller stores the reply.
//
// If the consumer's node does not respond, SendReply calls store, and returns its error. That
// function must commit a write batch, to which add appends a copy that cannot be delivered twice.
func (v *View) SendReply(t *topic.Topic, m *message.Published, store func(add func(*publish.WriteBatch)) error) (done bool, err error) {
	node := v.replyNode(t)
	if node == "" {
		return false, nil
	}
	id := v.replySenders.Acquire(v.uniqueValue)
	defer func() {
		if err == nil {
			v.replySenders.Release(id)
		}
	}()
	request, ok := v.encodeReply(t, m, id)
	if !ok {
		return false, nil
	}
	if node == v.node {
		return v.ReceiveReply(request), nil
	}
	if isAccepted, isKnown := v.offerReply(node, request); isKnown {
		return isAccepted, nil
	}
	_, rec, timestamp, err := replies.Decode(request)
	if err == nil {
		err = store(func(g *publish.WriteBatch) {
			g.AddRecord(t, t.Shards[0], timestamp, rec.Key, rec.Value, replies.HeadersWithID(rec, id))
		})
	}
	return err == nil, err
}

// replyNode returns the node of a reply queue's only consumer, or "" if replies must be stored.
func (v *View) replyNode(t *topic.Topic) (node string) {
	if !v.takesReplyOffers(t) || v.store.Available() != nil {
		return ""
	}
	if r, err := rulesOf(t, v.requeue); err != nil || r.needsStoredReplies() || v.IsPaused(t) || v.countConsumers(t.ID) != 1 {
		return ""
	}
	v.store.Scan(ofTopic(consumerPrefix, t.ID), func(key string, _ []byte) bool {
		_, o, _ := parseConsumerKey(key) // an invalid key has no node
		node = o.node
		return false
	})
	return node
}

// needsStoredReplies reports whether a policy or setting makes a reply queue check, keep or reorder
// its records. With dead-lettering, the copy of a delivered reply could become a dead letter.
func (r *rules) needsStoredReplies() bool {
	t := r.topic
	return t.IsGated() || t.SchemaRule() != nil || t.MayHoldSettled() || len(t.Shards) != 1 ||
		r.placement == Tail || r.deadLetters.exchange != nil
}

// encodeReply returns the request that offers a reply. If it fails, so will storing the reply,
// which reports the cause.
func (v *View) encodeReply(t *topic.Topic, m *message.Published, id replies.ID) (request []byte, ok bool) {
	converter := message.Converter{TextHeaders: true}
	b := record.NewBuilder()
	next, err := v.store.Next(t.Shards[0])
	if err != nil || converter.AppendAMQP(b, v.now().UnixMilli(), m) != nil {
		return nil, false
	}
	request, err = replies.Offer{Queue: t.ID, Next: next, ID: id}.Encode(b)
	return request, err == nil
}
