// Package cutover stores which queues are cut over to event topics. While a queue is cut over, a
// message that is routed to both the queue and one of those topics is stored only in the topic,
// where a consumer group reads it (docs/internals/cutover.md).
//
// Package queue changes the state, and package publish applies it to each transaction. During a
// change, a key called the fence blocks the affected publishers (fence.go).
//
// Keys (a vhost followed by an ID has a length prefix):
//
//	cutover/q/<vhost><queue id>     the State
//	cutover/p/<queue id><topic id>  where the group's records begin: 8 bytes for each partition
//	cutover/t/<topic id><group>     the name of the queue, or of one of its peers
//	cutover/f/<vhost><queue id>     the fence: a unique value
//	cutover/v/<vhost>               the version: a unique value, replaced with each new fence
package cutover

import (
	"encoding/binary"
	"slices"
	"strings"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/viewlayer/internal/stored"
)

const (
	statePrefix   = "cutover/q/"
	startsPrefix  = "cutover/p/"
	topicPrefix   = "cutover/t/"
	fencePrefix   = "cutover/f/"
	versionPrefix = "cutover/v/"
)

// ID is a topic.ID. Package topic imports this package.
type ID = [16]byte

// Queue identifies a queue that may be cut over.
type Queue struct {
	Vhost string
	ID    ID
}

// State describes the cutover of one queue.
type State struct {
	Group  string
	Topics []Topic
	Routes []Route // the routes at the cutover, and later ones that may have been removed
	// Peers are the other queues that were cut over in the same move. They have the same group and
	// topics, and are rolled back together. Deleted queues stay in the list.
	Peers []Topic
}

// Topic is an event topic or a queue of a cutover.
type Topic struct {
	ID   ID
	Name string
}

// The versions of a stored State.
const withRoutes, withPeers = 2, 3

func inVhost(prefix, vhost string) string { return string(stored.AppendText([]byte(prefix), vhost)) }

func (q Queue) key(prefix string) string  { return inVhost(prefix, q.Vhost) + string(q.ID[:]) }
func (q Queue) startsKey(topic ID) string { return startsPrefix + string(q.ID[:]) + string(topic[:]) }
func topicKey(topic ID, group string) string {
	return topicPrefix + string(topic[:]) + group
}

// Load returns the queue's cutover or nil, and the condition that it stays the same.
func (q Queue) Load(s *logstore.Store) (*State, logstore.Condition, error) {
	key := q.key(statePrefix)
	raw, exists := s.Get(key)
	if !exists {
		return nil, logstore.KeyAbsent(key), nil
	}
	r := stored.Read(key, raw, withPeers)
	readTopics := func() (all []Topic) {
		for n := r.Uvarint(); n > 0 && r.OK(); n-- {
			var t Topic
			copy(t.ID[:], r.Text())
			t.Name = r.Text()
			all = append(all, t)
		}
		return all
	}
	state := &State{Group: r.Text(), Topics: readTopics()}
	if r.Version >= withRoutes {
		for n := r.Uvarint(); n > 0 && r.OK(); n-- {
			state.Routes = append(state.Routes, Route{r.Text(), r.Uvarint()})
		}
	}
	if r.Version >= withPeers {
		state.Peers = readTopics()
	}
	if err := r.End(); err != nil {
		return nil, logstore.Condition{}, err
	}
	return state, logstore.KeyIs(key, raw), nil
}

// Absent returns the condition that the queue is not cut over.
func (q Queue) Absent() logstore.Condition { return logstore.KeyAbsent(q.key(statePrefix)) }

func (q Queue) Put(state *State) logstore.Op {
	raw := appendTopics(stored.AppendText([]byte{withRoutes}, state.Group), state.Topics)
	raw = binary.AppendUvarint(raw, uint64(len(state.Routes)))
	for _, r := range state.Routes {
		raw = binary.AppendUvarint(stored.AppendText(raw, r.Name), r.Digest)
	}
	if len(state.Peers) > 0 {
		raw = appendTopics(raw, state.Peers)
		raw[0] = withPeers
	}
	return logstore.Put(q.key(statePrefix), raw)
}

func appendTopics(raw []byte, topics []Topic) []byte {
	raw = binary.AppendUvarint(raw, uint64(len(topics)))
	for _, t := range topics {
		raw = stored.AppendText(stored.AppendText(raw, t.ID[:]), t.Name)
	}
	return raw
}

// Begin adds to txn that a group reads a topic in place of the queues, from the offsets starts on.
// The same transaction must Put the queues' states.
func Begin(txn *logstore.Txn, queues []Topic, group string, topic ID, starts []int64) {
	var offsets []byte
	for _, offset := range starts {
		offsets = binary.BigEndian.AppendUint64(offsets, uint64(offset))
	}
	key := topicKey(topic, group)
	txn.If, txn.Do = append(txn.If, logstore.KeyAbsent(key)), append(txn.Do, logstore.Put(key, []byte(queues[0].Name)))
	for _, q := range queues {
		txn.Do = append(txn.Do, logstore.Put(Queue{ID: q.ID}.startsKey(topic), offsets))
	}
}

// End returns the operations that remove the queue's cutover. remaining are the peers that stay cut
// over, and so keep protecting the topics and the group.
func (q Queue) End(state *State, remaining []Topic) []logstore.Op {
	ops := []logstore.Op{logstore.Remove(q.key(statePrefix))}
	for _, t := range state.Topics {
		release := logstore.Remove(topicKey(t.ID, state.Group))
		if len(remaining) > 0 {
			release = logstore.Put(topicKey(t.ID, state.Group), []byte(remaining[0].Name))
		}
		ops = append(ops, release, logstore.Remove(q.startsKey(t.ID)))
	}
	return ops
}

// Peers returns the peers in the queue's state that have not been deleted.
func (q Queue) Peers(s *logstore.Store, state *State) []Topic {
	return slices.DeleteFunc(slices.Clone(state.Peers), func(p Topic) bool { return !Queue{q.Vhost, p.ID}.Exists(s) })
}

// Deleting returns the transaction that ends the cutover of a deleted queue, if it has one. Its
// conditions fail if the cutover is extended or a peer is deleted first.
func (q Queue) Deleting(s *logstore.Store) (txn logstore.Txn, err error) {
	state, unchanged, err := q.Load(s)
	if state == nil {
		return txn, err
	}
	txn.If = []logstore.Condition{unchanged}
	for _, peer := range state.Peers {
		key := Queue{q.Vhost, peer.ID}.key(statePrefix)
		if raw, exists := s.Get(key); exists {
			return logstore.Txn{If: append(txn.If, logstore.KeyIs(key, raw)), Do: q.End(state, []Topic{peer})}, nil
		}
	}
	txn.Do = q.End(state, nil)
	return txn, nil
}

// Starts are the offsets from which a topic's records belong to the group.
type Starts []byte

// Of returns the offset of a partition. It is 0 for a partition that was added later.
func (s Starts) Of(partition int) int64 {
	if len(s) < 8*(partition+1) {
		return 0
	}
	return int64(binary.BigEndian.Uint64(s[8*partition:]))
}

// Starts returns nil unless the queue is cut over to the topic.
func (q Queue) Starts(s *logstore.Store, topic ID) Starts {
	raw, _ := s.Get(q.startsKey(topic))
	return raw
}

func (q Queue) Exists(s *logstore.Store) bool {
	_, exists := s.Get(q.key(statePrefix))
	return exists
}

// QueueOf returns the name of the queue whose messages a group reads from a topic, or "".
func QueueOf(s *logstore.Store, topic ID, group string) string {
	name, _ := s.Get(topicKey(topic, group))
	return string(name)
}

// AnyQueueOf returns the name of one queue that is cut over to a topic, or "".
func AnyQueueOf(s *logstore.Store, topic ID) string {
	prefix := topicKey(topic, "")
	if key, name, _ := s.Seek(prefix); strings.HasPrefix(key, prefix) {
		return string(name)
	}
	return ""
}

// GroupsOf returns the groups that read a topic in place of a queue.
func GroupsOf(s *logstore.Store, topic ID) (groups []string) {
	prefix := topicKey(topic, "")
	s.Scan(prefix, func(key string, _ []byte) bool {
		groups = append(groups, key[len(prefix):])
		return true
	})
	return groups
}

func All(s *logstore.Store) []Queue { return queuesUnder(s, statePrefix) }

func queuesUnder(s *logstore.Store, prefix string) (all []Queue) {
	s.Scan(prefix, func(key string, _ []byte) bool {
		rest := []byte(key[len(prefix):])
		if _, n := binary.Uvarint(rest); n > 0 && len(rest) >= n+len(ID{}) {
			id := len(rest) - len(ID{})
			all = append(all, Queue{string(rest[n:id]), ID(rest[id:])})
		}
		return true
	})
	return all
}
