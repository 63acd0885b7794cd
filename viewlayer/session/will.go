package session

import (
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/cespare/xxhash/v2"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/budget"
	"github.com/polylog-broker/polylog/viewlayer/access"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// A will is late if its process has died, or if it could not be written to the log when it was due.
// By then the client may have reconnected under another identifier and published a retained
// "online". A late will does not replace such a value. Subscribers get the will, and then the value
// again.

// willSlack is how long a will or a node's heartbeat may be delayed without counting as late.
const willSlack = time.Second

// ending describes when a connection ended, to identify newer retained values. A value is newer if
// a client has published it since then, through any process except the dead one.
type ending struct {
	since  int64 // Unix ms
	writer int64 // writerOf of the dead process; 0 if no process has died
}

func (e *ending) fields(c *codec) {
	number(c, &e.since)
	number(c, &e.writer)
}

// writerOf returns the positive number that marks the retained values which a process has stored.
func writerOf(process string) int64 { return int64(xxhash.Sum64String(process)>>1 | 1) }

// endingOf returns the ending of a dead process's connections. If this process has never heard from
// it, it is assumed to have ended before this one started.
func (v *View) endingOf(process string) ending {
	end := v.opened
	if v.opts.LastHeard != nil {
		if heard := v.opts.LastHeard(parseProcess(process)); !heard.IsZero() {
			end = heard.Add(-willSlack)
		}
	}
	return ending{end.UnixMilli(), writerOf(process)}
}

// willDue returns when the will is due, in Unix ms. A token must be valid then, however late the
// will is published.
func (h *header) willDue() int64 { return h.after(min(h.willDelay, h.expiry)) }

// lateEnding reports whether a will that is due is late, and which values it must then not replace.
func (h *header) lateEnding(now int64) (_ ending, late bool) {
	if h.lost != (ending{}) {
		return h.lost, true
	}
	due := h.willDue()
	return ending{since: due}, now-due > willSlack.Milliseconds()
}

// commitWithWill commits one of advance's transactions together with the session's will.
func (v *View) commitWithWill(s *stored, txn logstore.Txn) error {
	raw, ok := v.store.Get(s.id.key(willPart))
	if !ok {
		return v.commit(txn) // this returns a conflict, because the header has changed too
	}
	will, err := unpack(raw)
	if err != nil {
		return err
	}
	if v.hasNoLocal(s) {
		will.Publisher = publisherOf(s.id.client())
	}
	v.awaitDelayedWill(s, will.Topic)
	p := v.rightsOf(s.id)
	if err = p.Err(); !errors.Is(err, access.ErrExpired) || s.willDue() < p.Identity().Token.Expires.UnixMilli() {
		err = p.AllowMQTTPublish(will.Topic)
	}
	if err == nil {
		err = v.appendWill(p, s, will, txn)
	}
	if errors.Is(err, ErrRetained) || will.Retain && errors.Is(err, budget.ErrFull) {
		v.opts.log.Warnf("the will of client %q is not retained: %v", s.id.client(), err)
		will.Retain = false
		err = v.appendWill(p, s, will, txn)
	}
	if errors.Is(err, ErrTooLarge) || errors.Is(err, ErrQueueFull) || errors.Is(err, budget.ErrFull) ||
		errors.Is(err, access.ErrExpired) || isRefusal(err) {
		v.opts.log.Warnf("the will of client %q is dropped: %q", s.id.client(), err)
		how := topic.Lost
		if errors.Is(err, access.ErrExpired) || isRefusal(err) {
			how = topic.Dropped
		}
		if err = v.commit(txn); err == nil {
			v.topics.End(topic.EndRefused, how, 1)
		}
	}
	return err
}

func (v *View) appendWill(p *access.Principal, s *stored, will *entry, txn logstore.Txn) error {
	namespace, own := s.id.namespace(), slices.Clip(txn.If)
	end, late := s.lateEnding(v.now())
	for {
		packets := []Incoming{{Message: will.MQTT, isWill: true}}
		if late && will.Retain {
			newer, unchanged, err := v.retainedAfter(end, namespace, string(will.Topic))
			if err != nil {
				return err
			}
			txn.If = append(own, unchanged)
			if newer != nil {
				newer.Expiry, _ = newer.lifeLeft(v.now())
				packets = append(packets, Incoming{Message: newer.MQTT, isWill: true})
				packets[0].Message.Retain, packets[1].Message.Retain = false, false
			}
		}
		err := v.storeWill(p, s.id, packets, txn)
		if conflict, ok := errors.AsType[*logstore.ConflictError](err); !ok || conflict.Condition < len(own) {
			return err
		}
	}
}

// retainedAfter returns the retained message of a topic if it is newer than a connection, and the
// condition that the topic's value is unchanged.
func (v *View) retainedAfter(end ending, namespace, mqttTopic string) (*entry, logstore.Condition, error) {
	key := retainedPrefix + scoped(namespace, mqttTopic)
	raw, ok := v.store.Get(key)
	if !ok {
		return nil, logstore.KeyAbsent(key), nil
	}
	unchanged := logstore.KeyIs(key, raw)
	if writer := v.retainedWriter(scoped(namespace, mqttTopic), raw); writer <= 0 || writer == end.writer {
		return nil, unchanged, nil
	}
	e, err := v.retained(namespace, mqttTopic)
	if e == nil || e.time < end.since {
		return nil, unchanged, err
	}
	return new(*e), unchanged, nil // copy it, because a large message is in a cached page
}

// hasNoLocal reports whether a stored session has a subscription with the option No Local.
func (v *View) hasNoLocal(s *stored) bool {
	return slices.ContainsFunc(v.parts(s), func(part string) bool {
		var sub subscription
		return strings.HasPrefix(part, filterPart) && decode(v.part(s.id, part), &sub) == nil && sub.NoLocal
	})
}
