package queue

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/polylog-broker/polylog/internal/errtype"
	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/record"
	"github.com/polylog-broker/polylog/viewlayer/message"
	"github.com/polylog-broker/polylog/viewlayer/publish"
	"github.com/polylog-broker/polylog/viewlayer/sharefail"
	"github.com/polylog-broker/polylog/viewlayer/topic"
	"github.com/polylog-broker/polylog/viewlayer/vhostquota"
)

// A share group with a dead-letter topic (KIP-1191) gets a dead letter for each record that a
// member rejects or that reaches the delivery limit. The transaction that settles the record
// appends the dead letter, and an entry in the share's list of dead records (share_dead.go).
//
// If the dead letter cannot be written at that moment, for whatever reason, the record is parked.
// It stays unsettled in the share's retry shard for a delay of 0, and the Retrier writes the dead
// letter later (docs/internals/decisions/0351-share-groups-park-dead-letters.md).

// failureTerms returns the settings of a share's group, or nil if the view has no groups.
func (s *shares) failureTerms(share *topic.Topic) *sharefail.Terms {
	groups := s.v.moves.groups
	if groups == nil {
		return nil
	}
	_, group := parseShareKey(share.Owner)
	return new(groups.ShareFailures(share.Namespace, group))
}

// shareFailures caches a group's settings and dead-letter topic while one transaction is planned.
// All shares of a holder belong to one group.
type shareFailures struct {
	terms   *sharefail.Terms // nil until a record of a share fails
	to      *topic.Topic
	blocker error // why the field "to" has no topic
}

// load returns the group's settings if q is a share, and otherwise nil.
func (f *shareFailures) load(q *Queue) *sharefail.Terms {
	if !isShare(q.t) {
		return nil
	}
	if f.terms == nil {
		if f.terms = q.v.shares.failureTerms(q.t); f.terms != nil && f.terms.Topic != "" {
			f.to, f.blocker = q.v.shares.deadLetterTopic(q.t.Namespace, f.terms.Topic)
		}
	}
	return f.terms
}

// retryRulesOf returns the rules by which a requeued message of q is delayed.
func (h *Holder) retryRulesOf(q *Queue) retryRules {
	if terms := h.failures.load(q); terms != nil {
		return retryRules{failed: terms.RetryMin > 0, min: terms.RetryMin, max: max(terms.RetryMin, terms.RetryMax)}
	}
	return q.rules().retry
}

var errNoDeadLetterTopic = errors.New("it does not exist")

// deadLetterTopic returns the topic with this Kafka name, or the reason why it accepts no dead
// letters.
func (s *shares) deadLetterTopic(namespace, name string) (*topic.Topic, error) {
	if prefix := sharefail.NamePrefix(); !strings.HasPrefix(name, prefix.Value(s.v.store)) {
		return nil, fmt.Errorf("its name does not begin with %.100q, the broker's %s", prefix.Value(s.v.store), prefix.Name)
	}
	t, err := s.v.topics.FindKafka(namespace, name)
	switch {
	case isUnknown(err):
		return nil, errNoDeadLetterTopic
	case err != nil:
		return nil, err
	case !strings.EqualFold(t.Config[sharefail.TopicEnable], "true"):
		return nil, fmt.Errorf("it does not have %s=true", sharefail.TopicEnable)
	case t.WhyNoViolations() != "":
		return nil, fmt.Errorf("it %s", t.WhyNoViolations())
	case t.Owner != "":
		return nil, errors.New("it is an exclusive queue")
	}
	return t, s.v.topics.Quotas().Of(namespace).Admit(vhostquota.Bytes, 1)
}

// createDeadLetterTopic creates a missing dead-letter topic if the broker's settings allow it. The
// topic is closed to MQTT, where a subscriber to # would otherwise receive the dead letters.
func (s *shares) createDeadLetterTopic(ctx context.Context, share *topic.Topic, name string) {
	own, err := topic.FromKafkaName(name)
	if err != nil || !strings.EqualFold(sharefail.AutoCreate().Value(s.v.store), "true") {
		return
	}
	// After a failure the records stay parked, and their problem says that the topic is missing.
	_, _ = s.v.topics.Create(ctx, topic.Spec{
		Namespace: share.Namespace, Name: own, Partitions: 1, AckPolicy: topic.Retain, Durable: true,
		Config: map[string]string{sharefail.TopicEnable: "true", topic.ConfigMQTT: "false"},
		With:   logstore.Txn{If: []logstore.Condition{stillExists(share)}},
	})
}

// addDeath plans the end of a held message that was rejected or has reached the delivery limit.
func (h *Holder) addDeath(ctx context.Context, c *claim, m *held, reason message.Reason, how *settlement) error {
	if terms := h.failures.load(c.q); terms == nil || terms.Topic == "" {
		return h.deaths.addHeld(ctx, c, m.offset, reason)
	}
	r := retry{part: c.part, offset: m.offset, acquired: m.acquired + 1, failed: m.failed + 1, isDead: true, reason: reason}
	if h.failures.blocker == nil && !how.parks {
		switch err := h.deaths.open(h.v).addShareDeadLetter(ctx, c.q, &h.failures, r); {
		case err == nil:
			h.retries.addAfter(c.q, neverDue, r)
			h.deaths.note(c.q, reason, fateSent)
			return nil
		case errors.Is(err, errTxnFull):
			return err
		}
	}
	h.retries.addAfter(c.q, parkedDelay, r)
	h.deaths.note(c.q, reason, fateParked)
	return nil
}

var errDeadLetterTopicFull = errors.New("it is full")

// addShareDeadLetter adds the dead letter of a share's record. As in Kafka, the dead letter has
// only its own headers if the record has been deleted, or is too large for the dead-letter topic.
func (p *deadLetterWriter) addShareDeadLetter(ctx context.Context, q *Queue, f *shareFailures, r retry) (err error) {
	id, group := parseShareKey(q.t.Owner)
	source, err := p.v.topics.FindID(id)
	if err != nil {
		return err
	}
	var rec record.Record
	if f.terms.Copies {
		it, err := p.finder.find(p.v.store, source.Shards[r.part], r.offset)
		if err != nil {
			return err
		} else if it != nil {
			rec = it.rec
		}
	}
	headers := shareDeadLetterHeaders(source, group, r)
	size, copied := record.HeaderSize+deadLetterFraming+len(group)+len(headers[0].Value), rec.CopyLen()
	if int64(size+copied) > min(f.to.MaxMessageBytes(topic.Defaults{MaxMessageBytes: publish.WriteBatchMax}), publish.WriteBatchMax) {
		copied, rec = 0, record.Record{}
	}
	size += copied
	for it := rec.Headers(); it.Next(); {
		// The broker's own headers describe only the original, and a dead letter does not expire.
		switch name := string(it.Header().Key); {
		case name == message.ReservedHeader, name == message.MQTTHeader, name == message.MovedHeader, name == message.HeaderTTL:
		case !strings.HasPrefix(name, deadLetterHeaderPrefix):
			headers = append(headers, it.Header())
		}
	}
	isPriority := func(h record.RecordHeader) bool { return string(h.Key) == message.HeaderPriority }
	if n := message.PriorityOf(rec); n != message.NoPriority && !slices.ContainsFunc(headers, isPriority) { // it was in ReservedHeader
		headers = append(headers, record.RecordHeader{Key: []byte(message.HeaderPriority), Value: strconv.AppendInt(nil, int64(n), 10)})
	}
	if p.deadLetters.Len() > 0 && p.deadLetters.Bytes()+size > moveBytes {
		return errTxnFull
	}
	if f.to.Overflow == topic.RejectPublish {
		if p.fills[f.to.ID] == nil {
			if p.fills[f.to.ID], err = p.v.fillOf(ctx, p.v.states.of(f.to), exactly); err != nil {
				return err
			}
		}
		if !p.fills[f.to.ID].fits(len(rec.Value)) {
			return errDeadLetterTopicFull
		}
		p.fills[f.to.ID].add(len(rec.Value))
	}
	sh := publish.ShardOfRecord(f.to, f.to.Shards[r.part%len(f.to.Shards)], rec)
	p.deadLetters.AddRecord(f.to, sh, p.now, rec.Key, rec.Value, headers)
	return nil
}

// deadLetterFraming bounds a dead letter's bytes besides its record, topic and group.
const deadLetterFraming = 256

const deadLetterHeaderPrefix = "__dlq.errors."

// shareDeadLetterHeaders returns the headers of KIP-1191, with the texts that Kafka's clients
// expect.
func shareDeadLetterHeaders(source *topic.Topic, group string, r retry) []record.RecordHeader {
	header := func(name, value string) record.RecordHeader {
		return record.RecordHeader{Key: []byte(deadLetterHeaderPrefix + name), Value: []byte(value)}
	}
	why := "Offset rejected by client."
	if r.reason == message.DeliveryLimit {
		why = "Offset delivery count exceeded the threshold."
	}
	return []record.RecordHeader{
		header("topic", topic.KafkaName(source.Name)), header("partition", strconv.Itoa(r.part)),
		header("offset", strconv.FormatInt(r.offset, 10)), header("group", group),
		header("delivery.count", strconv.Itoa(int(r.acquired))), header("message", why),
	}
}

// sendParked writes the dead letters of a share's first parked records, and returns when to reread
// their shard. If the group no longer has a dead-letter topic, it discards them.
func (q *Queue) sendParked(ctx context.Context, shard logstore.Shard, head retryHead, now int64) (nextDue int64, err error) {
	var f shareFailures
	var d deaths
	var dead retryWriter
	defer d.reset()
	terms := f.load(q)
	if errors.Is(f.blocker, errNoDeadLetterTopic) {
		q.v.shares.createDeadLetterTopic(ctx, q.t, terms.Topic)
		f.to, f.blocker = q.v.shares.deadLetterTopic(q.t.Namespace, terms.Topic)
	}
	if terms == nil || f.blocker != nil {
		return now + parkedPause, nil
	}
	p := d.open(q.v)
	p.finder.patient = true
	for i := 0; i < len(head.retries) && terms.Topic != ""; i++ {
		if err := p.addShareDeadLetter(ctx, q, &f, head.retries[i]); err == nil {
			dead.addAfter(q, neverDue, head.retries[i])
		} else if i > 0 {
			head.truncate(i)
		} else if errors.Is(err, errDeadLetterTopicFull) || errtype.Is[*topic.UnknownIDError](err) {
			return now + parkedPause, nil
		} else {
			return 0, fmt.Errorf("writing the dead letters of '%s': %w", q.t.Name, err)
		}
	}
	txn := head.removal(shard)
	txn.If, txn.Bookkeeping, txn.FreesSpace = append(txn.If, stillExists(q.t), terms.Unchanged), false, false
	if txn.Do, err = dead.appendOps(txn.Do); err == nil {
		err = d.addTo(ctx, &txn)
	}
	if err == nil {
		_, err = q.v.store.Commit(ctx, txn)
	}
	if isDiskFull(err) {
		return now + parkedPause, nil
	} else if err != nil {
		return 0, err
	}
	d.committed()
	if terms.Topic == "" {
		q.reportDropped(int64(len(head.retries)))
	}
	return head.nextDue, nil
}

// blocker says why a share's parked records wait, or returns "" if they are about to be sent.
func (s *shares) blocker(share *topic.Topic) string {
	terms := s.failureTerms(share)
	if terms == nil || terms.Topic == "" {
		return ""
	}
	t, err := s.deadLetterTopic(share.Namespace, terms.Topic)
	if err == nil && t.Overflow == topic.RejectPublish {
		err = errDeadLetterTopicFull
	}
	if err == nil {
		return "" // a full disk and a failing bucket are reported as separate problems
	}
	return fmt.Sprintf("the dead-letter topic %.250q cannot be used, because %v", terms.Topic, err)
}
