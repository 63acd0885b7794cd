package queue

import (
	"context"
	"slices"
	"time"

	"github.com/polylog-broker/polylog/viewlayer/policy"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// Loss is what other policies would take from a topic as it is now. A new TTL takes no stored
// message, because messages keep the TTL with which they arrived.
type Loss struct {
	Topic *topic.Topic

	Dropped int64 // ready messages beyond the length limit
	// DeadLetterExchange, unless nil, gets the dropped messages. A nil key keeps their own.
	DeadLetterExchange, DeadLetterKey []byte
	Deleted                           Deletable
	// ExpiresAfter is set if the queue has no consumers, and would be deleted sooner for that.
	ExpiresAfter time.Duration

	// Tightened names the policy keys that would make the queue drop later messages sooner.
	Tightened []string

	// These name the policy keys whose new values cause the drops and the deletions.
	DroppedBy, DeletedBy []string
}

// keyOfSetting maps the results of topic.Catalog.KeepsLess to policy keys.
var keyOfSetting = map[string]string{
	topic.ConfigAckPolicy: "ack-policy", topic.ConfigRetentionMillis: "retention-ms", topic.ConfigRetentionBytes: "retention-bytes",
}

// KindOf returns the kind by which policies match a topic.
func KindOf(t *topic.Topic) policy.Kind { return kindOfTopic(t) }

// Losses returns the losses of a vhost's topics if it had these policies instead of its own.
// It changes nothing.
func (f Forecast) Losses(ctx context.Context, vhost string, next *policy.Set) ([]Loss, error) {
	topics, err := f.Queues.topics.List(vhost)
	if err != nil {
		return nil, err
	}
	var losses []Loss
	var before, after []*topic.Topic // the topics that would keep less
	for _, t := range topics {
		if t.IsReadOnly() {
			continue
		}
		l, changed, err := f.lossOf(t, next)
		if isOvertaken(err) || isUnknown(err) {
			continue
		} else if err != nil {
			return nil, err
		}
		if l.DeletedBy != nil {
			before, after = append(before, t), append(after, changed)
		}
		losses = append(losses, l)
	}
	deleted, err := f.CountSooner(ctx, before, after)
	if err != nil {
		return nil, err
	}
	for i := range losses {
		if l := &losses[i]; l.DeletedBy != nil {
			l.Deleted, deleted = deleted[0], deleted[1:]
		}
	}
	return slices.DeleteFunc(losses, func(l Loss) bool {
		return l.Dropped == 0 && l.Deleted.Records == 0 && l.ExpiresAfter == 0 && l.Tightened == nil
	}), nil
}

// CountSooner is CountDeletable for previews of changed topics. A count is zero if the topic's
// present version is about to delete as much.
func (f Forecast) CountSooner(ctx context.Context, present, previews []*topic.Topic) ([]Deletable, error) {
	due, err := f.CountDeletable(ctx, present...)
	if err != nil {
		return nil, err
	}
	all, err := f.CountDeletable(ctx, previews...)
	for i := range all {
		if all[i].Records <= due[i].Records {
			all[i] = Deletable{}
		}
	}
	return all, err
}

// lossOf returns a topic's loss without the deleted records, and the changed topic.
func (f Forecast) lossOf(t *topic.Topic, next *policy.Set) (l Loss, changed *topic.Topic, err error) {
	v, d := f.Queues, f.Defaults
	l.Topic, changed = t, t
	kind, hasRecords := kindOfTopic(t), v.hasRecords(t)
	if a := next.Match(kind, t.Name); t.IsDeclared() && a.Encode() != AppliedTo(t).Encode() {
		args, _ := argumentsOf(t) // rulesOf reports the error
		old, unreadable := rulesOf(t, v.requeue)
		if unreadable != nil {
			return l, t, nil // policies skip such a queue
		}
		im, err := v.resolvePolicies(t.Name, args, a, &old, hasRecords)
		if err != nil {
			return l, t, err
		}
		changed = v.topics.PreviewImposition(topic.Imposition{Topic: t, Imposed: im.imposed, Overflow: im.rules.length.overflow()})
		if e := im.rules.expires; e > 0 && (old.expires == 0 || e < old.expires) && t.MovedTo == "" && !v.consumersOf(t).some() {
			l.ExpiresAfter = e
		}
		if t.IsQueue() && t.MovedTo == "" {
			l.Tightened = tightened(&old, &im.rules)
		}
		if hasRecords && changed.Overflow == topic.DropHead {
			if err := f.countDropped(&l, &old, &im.rules); err != nil {
				return l, t, err
			}
		}
	}
	if !hasRecords {
		return l, changed, nil
	}
	capOf := func(key string) int64 {
		if n, _ := first(next.Caps(key, kind, t.Name)).Int(); n > 0 && t.Deletes() {
			return n
		}
		return -1
	}
	changed = v.topics.PreviewCaps(changed, d, capOf(policy.MaxRetentionMillis), capOf(policy.MaxRetentionBytes))
	for _, setting := range v.topics.KeepsLess(t, changed, d) {
		l.DeletedBy = append(l.DeletedBy, keyOfSetting[setting])
	}
	return l, changed, nil
}

func tightened(old, next *rules) (keys []string) {
	if next.ttl < old.ttl {
		keys = append(keys, "message-ttl")
	}
	if !next.length.refuses && next.length.most.messages < old.length.most.messages {
		keys = append(keys, "max-length")
	}
	if !next.length.refuses && next.length.most.bytes < old.length.most.bytes {
		keys = append(keys, "max-length-bytes")
	}
	return keys
}

// FreeSpace returns how many more messages a queue surely takes under these policies, before its
// length limit drops or refuses one. With a byte limit, that is none.
func (f Forecast) FreeSpace(t *topic.Topic, next *policy.Set) (int64, error) {
	v := f.Queues
	old, unreadable := rulesOf(t, v.requeue)
	if unreadable != nil || !t.IsDeclared() || !t.IsQueue() {
		return never, nil
	}
	args, _ := argumentsOf(t) // rulesOf has read them
	im, err := v.resolvePolicies(t.Name, args, next.Match(kindOfTopic(t), t.Name), &old, v.hasRecords(t))
	if err != nil || im.rules.length.most.bytes != never {
		return 0, err
	}
	most := im.rules.length.most.messages
	if most == never {
		return never, nil
	}
	im.rules.length.most.messages = 0
	all := Loss{Topic: t}
	err = f.countDropped(&all, &old, &im.rules)
	return max(most-all.Dropped, 0), err
}

// countDropped counts the messages that a queue drops when its rules change.
func (f Forecast) countDropped(l *Loss, old, next *rules) error {
	v, t, most := f.Queues, l.Topic, next.length.most
	if old.length.refuses && most == old.length.most {
		l.DroppedBy = []string{"overflow"}
	}
	m := measurement{gauge: &gauge{}, v: v, precision: exactly, omits: omitNone}
	if most.bytes != never {
		m.finder = v.finders.Get().(*finder)
		m.finder.reader.HeadersOnly, m.finder.patient = true, true
		defer v.recycle(m.finder)
	}
	cursors, err := v.readCursors(t)
	if err != nil {
		return err
	}
	var requeued length
	if err := m.addRequeued(&requeued, t); err != nil {
		return err
	}
	left := requeued
	for part, sh := range t.Shards {
		if err := m.addShard(&left, sh, cursors[part].at, partReady); err != nil {
			return err
		}
	}
	if left.messages > most.messages && most.messages != old.length.most.messages {
		l.DroppedBy = append(l.DroppedBy, "max-length")
	}
	if left.bytes > most.bytes && most.bytes != old.length.most.bytes {
		l.DroppedBy = append(l.DroppedBy, "max-length-bytes")
	}
	l.DeadLetterExchange, l.DeadLetterKey = next.deadLetters.exchange, next.deadLetters.routingKey
	if left.bytes <= most.bytes {
		l.Dropped = max(left.messages-most.messages, 0)
		return nil
	}
	// The sizes of requeued and of offloaded messages are known only as averages.
	drop := func(some length) {
		for ; some.messages > 0 && left.exceeds(most); l.Dropped++ {
			one := length{1, some.bytes / some.messages}
			some, left = some.minus(one), left.minus(one)
		}
	}
	drop(requeued)
	for _, part := range dropOrderOf(t, next) {
		if !left.exceeds(most) {
			break
		}
		_, end, err := v.store.Bounds(t.Shards[part])
		if err == nil {
			err = m.each(t.Shards[part], cursors[part].at, end, func(p piece) { drop(p.length) })
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// dropOrderOf is Queue.dropOrder without a Queue. Partitions without priorities really take turns,
// so the count for a byte limit is exact there only if the messages have the same size.
func dropOrderOf(t *topic.Topic, r *rules) []int {
	parts := make([]int, len(t.Shards))
	for i := range parts {
		parts[i] = i
	}
	if p := t.Priorities; p != nil && len(p.Of) >= len(parts) {
		slices.SortStableFunc(parts, func(a, b int) int { return int(p.Of[b]) - int(p.Of[a]) })
		if r.counted {
			slices.Reverse(parts)
		}
	}
	return parts
}
