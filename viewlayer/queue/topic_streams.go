package queue

import (
	"context"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/revision"
	"github.com/polylog-broker/polylog/viewlayer/message"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// A Kafka or MQTT topic accepts the declaration of a queue and that of a stream, and stays a topic.
// A consumer gets the kind that its connection has declared last. Without a declaration, it reads a
// stream if the topic's last declaration was a stream's, and found no workers. A key records that.

const streamedPrefix = "streamed/"

// isPlainTopic reports whether no declaration has decided how t is consumed.
func isPlainTopic(t *topic.Topic) bool { return !t.IsQueue() && t.Arguments == nil }

// IsStreamed reports whether the consumers that declare nothing read a topic as a stream.
func IsStreamed(s *logstore.Store, t *topic.Topic) bool {
	_, exists := s.Get(ofTopic(streamedPrefix, t.ID))
	return exists
}

// StreamDeclaration returns the declaration of a stream without further arguments.
func StreamDeclaration(namespace, name string) (d Declaration, err error) {
	var b message.TableBuilder
	b.Text(argType, "stream")
	d = Declaration{Namespace: namespace, Name: name, Durable: true}
	d.Arguments, err = b.Table()
	return d, err
}

// DeclaredTopics holds the Kafka and MQTT topics that one connection has declared. The connection's
// reader owns the value.
type DeclaredTopics struct{ byName map[string]declaredTopic }

type declaredTopic struct {
	id       topic.ID
	isStream bool
}

// note records a declaration that has matched t. A caller without a connection has a nil s.
func (s *DeclaredTopics) note(ctx context.Context, v *View, d *Declaration, t *topic.Topic) error {
	if !isPlainTopic(t) {
		return nil
	}
	isStream := declaresStream(d.Arguments)
	if s != nil {
		if s.byName == nil {
			s.byName = map[string]declaredTopic{}
		}
		s.byName[t.Name] = declaredTopic{t.ID, isStream}
	}
	key := ofTopic(streamedPrefix, t.ID)
	if IsStreamed(v.store, t) == isStream || t.IsReadOnly() || !v.store.AllHaveRevision(revision.DeclaredStreams) {
		return nil
	}
	change := logstore.Remove(key)
	if isStream {
		if has, err := WorkersOfTopics(v).exist(t); has || err != nil {
			return err
		}
		change = logstore.Put(key, []byte{1})
	}
	// A redeclaration must work on a full disk.
	_, err := v.store.Commit(ctx, logstore.Txn{If: []logstore.Condition{t.Unchanged()}, Do: []logstore.Op{change}, FreesSpace: true})
	return err
}

// Arguments returns the arguments with which the connection consumes from q. For a topic that it
// reads as a stream, they name a start.
func (s *DeclaredTopics) Arguments(q *Queue, given message.Table) (message.Table, error) {
	t := q.Topic()
	if !isPlainTopic(t) || q.Streams(given) {
		return given, nil
	}
	own := s.byName[t.Name]
	if own.id != t.ID {
		own.isStream = IsStreamed(q.v.store, t)
	}
	if !own.isStream {
		return given, nil
	}
	var b message.TableBuilder
	for it := given.Fields(); it.Next(); {
		b.Value(string(it.Field().Name), it.Field().Value)
	}
	b.Text(argStreamOffset, "next")
	return b.Table()
}
