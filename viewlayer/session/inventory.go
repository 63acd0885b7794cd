package session

import (
	"context"
	"errors"
	"iter"
	"slices"
	"strings"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/viewlayer/access"
	"github.com/polylog-broker/polylog/viewlayer/message"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// Sessions and retained messages are read from the log here, so any node can answer an operator.

// ErrAbsent means that there is no such session or retained message.
var ErrAbsent = errors.New("there is no such session or retained message")

// Clients yields the client ids of a namespace's sessions, online or offline, in ascending order.
func (v *View) Clients(namespace string) iter.Seq[string] {
	return func(yield func(string) bool) {
		prefix := sessionPrefix + scoped(namespace, "")
		for from := prefix; ; {
			key, _, _ := v.store.Seek(from)
			rest, ok := strings.CutPrefix(key, prefix)
			client, _, _ := strings.Cut(rest, "\x00")
			if !ok || !yield(client) {
				return
			}
			from = prefix + client + "\x01"
		}
	}
}

// UserOf returns the user of a session's last connection, or "" if that is not stored.
func (v *View) UserOf(namespace, client string) string {
	if p := v.principalOf(sessionID(scoped(namespace, client))); p != nil {
		return p.Name()
	}
	return ""
}

// Description is a stored session.
type Description struct {
	Node    string // the node that has the connection
	Online  bool
	HasWill bool
	Expiry  uint32 // seconds, or Forever
	// Left and Expires are Unix ms, and 0 for an online session. Expires is also 0 for Forever.
	Left, Expires     int64
	Subscriptions     []Subscription // at most describedMax
	SubscriptionCount int
}

const describedMax = 100

// find returns a session's header, or ErrAbsent.
func (v *View) find(namespace, client string) (s *stored, err error) {
	if !strings.Contains(client, "\x00") { // a zero byte would select another key of a session
		s, err = v.stored(sessionID(scoped(namespace, client)))
	}
	if s == nil && err == nil {
		err = ErrAbsent
	}
	return s, err
}

// Describe returns a session, or ErrAbsent.
func (v *View) Describe(namespace, client string) (d Description, err error) {
	s, err := v.find(namespace, client)
	if err != nil {
		return d, err
	}
	d = Description{Online: s.owner != "", HasWill: s.hasWill, Expiry: s.expiry}
	if d.Online {
		d.Node, _ = parseProcess(s.owner)
	} else {
		d.Left = s.left
		if s.expiry != Forever {
			d.Expires = s.after(s.expiry)
		}
	}
	for _, part := range v.parts(s) {
		name, isFilter := strings.CutPrefix(part, filterPart)
		if !isFilter {
			continue
		}
		d.SubscriptionCount++
		if len(d.Subscriptions) == describedMax {
			continue
		}
		// The client may unsubscribe meanwhile.
		if sub, err := newSubscription(Subscription{Filter: name}); err == nil && decode(v.part(s.id, part), sub) == nil {
			d.Subscriptions = append(d.Subscriptions, sub.Subscription)
		}
	}
	return d, nil
}

// AllowDelete checks that a principal may delete a session, whether or not that exists. That needs
// the same permissions as taking the session over.
func (v *View) AllowDelete(p *access.Principal, client string) error {
	if p.HasName(v.UserOf(p.Vhost(), client)) {
		return nil
	}
	return p.Allow(access.Delete, resourceOf(client, 1))
}

// Delete disconnects a session's client and removes the session durably. It publishes no will. The
// error may be ErrAbsent.
func (v *View) Delete(ctx context.Context, namespace, client string) error {
	s, err := v.find(namespace, client)
	for err == nil {
		s.hasWill = false
		if s.owner != "" {
			err = v.deleteStored(ctx, s)
		} else if err = v.advance(s, true); err == nil {
			return nil
		}
		if err = unlessConflict(err); err != nil {
			return err
		}
		if s, err = v.find(namespace, client); errors.Is(err, ErrAbsent) {
			return nil // the sweep also removes a session that ends with its connection
		} else if err == nil {
			err = ctx.Err()
		}
	}
	return err
}

// Place is the last saved position of a session or shared subscription in a topic.
type Place struct {
	Client  string // for a shared subscription, one of its members
	Share   string
	Online  bool
	Offsets []int64 // for each shard, the lowest that is still needed
}

const placesMax = 1000

// Places returns the positions, in the given shards, of the first visible sessions that subscribe
// to a topic. It omits sessions that end with their connection, because they save no position.
func (v *View) Places(t *topic.Topic, shards []logstore.Shard, visible func(client string) bool) (all []Place, err error) {
	rs, err := v.rules()
	if err != nil {
		return nil, err
	}
	seen, looked := map[string]bool{}, 0
	for id, f := range v.subscriptionsTo(t, rs) {
		if looked++; looked > placesMax {
			break
		}
		key := id.key("")
		if f.share != "" {
			key = f.group(t.Namespace).key("")
		}
		s, _ := v.stored(id) // Describe reports a damaged session
		if seen[key] || s == nil || s.expiry == 0 && f.share == "" || !visible(id.client()) {
			continue
		}
		seen[key] = true
		p := Place{Client: id.client(), Share: f.share, Online: s.owner != ""}
		for _, sh := range shards {
			if start := rs.startOf(f, t, sh); f.share == "" {
				p.Offsets = append(p.Offsets, v.lowestOfSession(id, sh, start))
			} else {
				p.Offsets = append(p.Offsets, v.lowestOfGroup(f.group(t.Namespace), sh, start))
			}
		}
		all = append(all, p)
	}
	return all, nil
}

// RetainedTopics returns the MQTT topics whose retained messages a principal may read. Unless
// filter is empty, they must match it. The error may be ErrFilter.
func (v *View) RetainedTopics(p *access.Principal, filter string) (names []string, err error) {
	if filter != "" && !IsPlainFilter(filter) {
		return nil, ErrFilter
	}
	if _, err := v.rules(); err != nil {
		return nil, err
	}
	prefix := retainedPrefix + scoped(p.Vhost(), "")
	v.store.Scan(prefix, func(key string, _ []byte) bool {
		name := key[len(prefix):]
		if filter == "" || matchesTopic(filter, []byte(name)) {
			names = append(names, name)
		}
		return true
	})
	// A check may wait for an external backend, so it runs after the scan.
	return slices.DeleteFunc(names, func(name string) bool { return !v.mayReadRetained(p, name) }), nil
}

// mayReadRetained reports whether a subscription to exactly this topic would get its message.
func (v *View) mayReadRetained(p *access.Principal, name string) bool {
	may, _ := p.MayMQTTSubscribe(name)
	t := v.topicOf(p.Vhost(), []byte(name))
	return may && p.MayMQTTRead([]byte(name)) && (readsPastQueue(p, t) || mayReadTopic(p, t))
}

// Retained returns a retained message and its time in Unix ms. The error is ErrAbsent also if the
// principal may not read the message.
func (v *View) Retained(p *access.Principal, name string) (m *message.MQTT, time int64, err error) {
	if _, err := v.rules(); err != nil {
		return nil, 0, err
	}
	var e *entry
	if checkTopic([]byte(name)) == nil && v.mayReadRetained(p, name) {
		e, err = v.retained(p.Vhost(), name)
	}
	if e != nil {
		return &e.MQTT, e.time, nil
	} else if err == nil {
		err = ErrAbsent
	}
	return nil, 0, err
}

// AllowDeleteRetained checks that a principal may publish to an MQTT topic, which is how a client
// deletes a retained message.
func (v *View) AllowDeleteRetained(p *access.Principal, name string) error {
	if _, err := v.rules(); err != nil {
		return err
	}
	if err := p.AllowMQTTPublish([]byte(name)); err != nil {
		return err
	}
	if t := v.topicOf(p.Vhost(), []byte(name)); t != nil {
		return p.AllowUseByMQTT(access.Put, t)
	}
	return nil
}

// DeleteRetained removes a retained message durably. Subscribers get no message for the deletion.
// The error may be ErrAbsent.
func (v *View) DeleteRetained(ctx context.Context, namespace, name string) error {
	name = scoped(namespace, name)
	if _, exists := v.store.Get(retainedPrefix + name); !exists {
		return ErrAbsent
	}
	a := appender{v: v, txn: logstore.Txn{Wait: logstore.Durable, FreesSpace: true}}
	err := a.retain(name, &message.MQTT{})
	if err == nil {
		_, err = v.store.Commit(ctx, a.txn)
	}
	return err
}

// CanRead reports whether any subscription could get the messages of a topic.
func CanRead(t *topic.Topic) bool { return reaches(t.Name, t) && !t.IsClosedToMQTT() }
