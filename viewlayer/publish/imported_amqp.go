package publish

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/record"
	"github.com/polylog-broker/polylog/logstore/revision"
	"github.com/polylog-broker/polylog/viewlayer/message"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// streamBatchBytes is the size at which a batch of imported stream messages is closed.
const streamBatchBytes = 256 << 10

// StoreAMQP is like Store for AMQP stream messages. It stores messages[i] at offsets[i].
func (im *Import) StoreAMQP(ctx context.Context, messages []message.Published, offsets []int64, nowMillis int64) error {
	converter := message.Converter{TextHeaders: true, ShowsProperties: im.store.AllHaveRevision(revision.ShownProperties)}
	var batches []record.Batch
	var end int64
	for i := 0; i < len(messages); {
		b := record.NewBuilder()
		b.SetBaseOffset(offsets[i])
		for end = offsets[i]; i < len(messages) && offsets[i] == end && b.Size() < streamBatchBytes; i, end = i+1, end+1 {
			if err := converter.AppendAMQP(b, nowMillis, &messages[i]); err != nil {
				return err
			}
		}
		built, err := b.Build()
		if err != nil {
			return im.refuse("cannot import a message: %v", err)
		}
		batches = append(batches, built)
	}
	return im.Store(ctx, batches, end)
}

// ImportToQueue appends another broker's messages to one queue, ignoring their exchange and routing
// key. It stores a prefix of messages that fits the queue and one transaction, and returns its
// length. It does not wait for the disk. A repeated call with the same token stores nothing and
// returns the same number.
//
// The target may also be a topic, which treats the messages as described at WriteBatch.Holds.
//
// The queue's import key holds the last call's token, and that number as a uvarint.
func ImportToQueue(ctx context.Context, s *logstore.Store, gate Gate, queue *topic.Topic, token [16]byte, messages []message.Published, nowMillis int64) (int, error) {
	key, g, to := queue.ImportKey(0), WriteBatch{Log: s, Gate: gate}, []*topic.Topic{queue}
	if queue.IsQueue() {
		g.schemas.skips = true // the source has accepted the messages
	} else {
		// An import from Kafka stores a topic's end offset under the plain key. This one needs no
		// revision: older nodes never read it, and delete it with the topic by its prefix.
		key, g.Holds = key+"t", true
	}
	last, _ := s.Get(key)
	if rest, repeated := bytes.CutPrefix(last, token[:]); repeated {
		n, _ := binary.Uvarint(rest)
		return int(n), nil
	}
	for n := len(messages); n > 0; n /= 2 {
		g.Reset()
		for i := 0; i < n; i++ {
			if i > 0 && !g.Fits(to, &messages[i]) {
				n = i
			} else if err := g.Add(to, &messages[i], nowMillis); err != nil {
				return 0, err
			}
		}
		txn := logstore.Txn{
			If:   []logstore.Condition{queue.QueueExists(), logstore.KeyUnchanged(key, last)},
			Do:   []logstore.Op{logstore.Put(key, binary.AppendUvarint(token[:], uint64(n)))},
			Wait: logstore.Relaxed,
		}
		err := g.Store(ctx, s, Plan{Txn: txn, OnRefusal: TryLater.Always}) // rejected messages stay at the source
		if _, full := errors.AsType[*OverflowError](err); !full {
			return n, err
		}
	}
	return 0, nil
}

// Overfilling returns a gate that lets a full queue take further messages. It still deduplicates.
func Overfilling(gate Gate) Gate { return overfillingGate{gate} }

type overfillingGate struct{ Gate }

func (g overfillingGate) Admit(ctx context.Context, queues []*topic.Topic) (Admission, error) {
	a, err := g.Gate.Admit(ctx, queues)
	if err != nil {
		return nil, err
	}
	return overfillingAdmission{a}, nil
}

type overfillingAdmission struct{ Admission }

func (overfillingAdmission) Takes(context.Context, *topic.Topic, int) (bool, error) { return true, nil }
