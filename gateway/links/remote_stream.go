package links

import (
	"encoding/binary"
	"hash/crc32"
	"slices"
	"sync"
	"time"

	"github.com/polylog-broker/polylog/protocols/amqp/queueinfo"
	"github.com/polylog-broker/polylog/viewlayer/message"
)

// AMQP reveals neither whether a queue is a stream, nor whether a stream was recreated. This file
// detects both, so that a shovel keeps its position in a remote stream.

// findStart initializes the progress. For a source that may be a stream, it stores a time at which
// to resume until the first message has arrived.
func (o *pumped) findStart(queue string) (err error) {
	a, at := o.a, &o.a.at
	start, hasStart := a.from.consumerArguments.Get(argStreamOffset)
	var info queueinfo.Response
	if o.isPolylog {
		if info, err = o.queueInfo(queue); err != nil {
			return err
		}
	}
	o.isDeclared = hasStart || info.IsStream || textIn(a.from.arguments, "x-queue-type") == "stream"
	// A different address may lead to the same broker. If it does not, the last message's checksum
	// reveals that.
	in := digest([]byte("remote"), []byte(o.at.vhost), []byte(queue), startIn(a.from.consumerArguments))
	if isQueue := !o.isDeclared && (a.isNoStream || o.isPolylog); at.In != in || isQueue {
		at.In, at.Offsets, at.Marks, at.Began, at.IsQueue = in, nil, nil, 0, isQueue
	}
	if at.IsQueue && !a.isNoStream && (o.isDeclared || !o.isPolylog) {
		at.IsQueue, at.Began = false, 1 // a stream that replaces the queue is read from its first message
	}
	a.hasOneLog = info.Partitions == 1 && (a.hasOneLog || info.IsStream || len(at.Offsets) > 1)
	if a.hasOneLog && len(at.Offsets) > 1 {
		at.Offsets, at.Marks = []int64{slices.Max(at.Offsets)}, nil
	} else if info.Partitions > 0 && len(at.Offsets) > info.Partitions { // the topic was recreated
		at.Offsets, at.Marks = []int64{0}, nil
	}
	a.isStream = o.isDeclared || len(at.Offsets) > 0
	if word, _ := start.Text(); (o.isDeclared || !at.IsQueue) && at.Began == 0 && (!hasStart || string(word) == "next") {
		at.Began, o.isNew = a.b.Now().UnixMilli(), true
	}
	// A partition that the offsets leave out would be read from its beginning.
	if o.isNew && o.isPolylog && hasStart && len(at.Offsets) == 0 {
		at.Offsets = slices.Repeat([]int64{-1}, info.Partitions)
	}
	return nil
}

// arguments returns the arguments of the next consumer. A remote Polylog gets an offset for each
// partition, and reads any partition that the table omits from its beginning.
func (o *pumped) arguments() message.Table {
	at, arguments := &o.a.at, o.a.from.consumerArguments
	if start, err := time.Parse(time.RFC3339, textIn(arguments, argStreamOffset)); err == nil && !o.isPolylog {
		// JSON has no timestamps, and RabbitMQ does not accept a time as a string.
		arguments = withStart(arguments, func(b *message.TableBuilder) { b.Timestamp(argStreamOffset, uint64(max(start.Unix(), 0))) })
	}
	if at.Began != 0 && !o.isNew { // the stream's end has moved since the shovel began
		arguments = withStart(arguments, func(b *message.TableBuilder) {
			if began := time.UnixMilli(at.Began); o.isPolylog { // a timestamp has a resolution of one second
				b.Text(argStreamOffset, began.UTC().Format(time.RFC3339Nano))
			} else {
				b.Timestamp(argStreamOffset, uint64(began.Unix()))
			}
		})
	}
	o.isNew = false
	if !o.a.isStream || len(at.Offsets) == 0 {
		return arguments
	}
	offsets := o.places.expect(at)
	if o.isPolylog {
		return withOffsets(arguments, offsets)
	}
	return withStart(arguments, func(b *message.TableBuilder) { b.Int64(argStreamOffset, offsets[0]) })
}

// pin stores a partition's start offset, so that a new consumer gets a refused message again.
func (o *pumped) pin(held []*heldMessage) error {
	at, isNew := &o.a.at, false
	for _, p := range held {
		for p.offset >= 0 && len(at.Offsets) <= p.partition {
			at.Offsets = append(at.Offsets, -1)
		}
		if p.offset >= 0 && at.Offsets[p.partition] < 0 {
			at.Offsets[p.partition], isNew = p.offset, true
		}
	}
	if !isNew {
		return nil
	}
	return o.a.save(o.a.grace)
}

// markOf returns a nonzero checksum of the parts of a message that are the same in every delivery.
func markOf(p *heldMessage) uint32 {
	var props message.Properties
	_ = props.Parse(p.in.Properties) // the properties are valid, because the message's offset came from them
	rest := binary.BigEndian.AppendUint64(slices.Concat(p.in.RoutingKey, props.MessageID), uint64(props.Timestamp))
	return crc32.Update(crc32.ChecksumIEEE(p.in.Body), crc32.IEEETable, rest) | 1
}

// marksAfter returns the checksums that go with the offsets after some messages.
func marksAfter(at progress, held []*heldMessage) []uint32 {
	marks := make([]uint32, len(at.Offsets))
	copy(marks, at.Marks)
	for _, p := range held {
		if p.offset >= 0 && p.offset+1 == at.Offsets[p.partition] {
			marks[p.partition] = markOf(p)
		}
	}
	return marks
}

// places verifies that a stream is the one to which the stored offsets refer. Each consumer starts
// at the last forwarded message. If a different message arrives there, or none does, the offset is
// invalid. The link then reads from the first message, which is also correct if retention has
// removed all the old ones.
type places struct {
	mu       sync.Mutex
	expected map[int]place // the expected message of each partition that has had no delivery yet
	length   int64         // the stream's length, if no messages were removed
	silent   int           // number of checks without a delivery
	isOther  bool          // a message has revealed that the stream was recreated
}

type place struct {
	offset int64
	mark   uint32 // 0 if the message was not forwarded yet
}

// silentLooks is the number of checks after which an expected message counts as missing.
const silentLooks = 3

// expect returns the offsets for a new consumer.
func (ps *places) expect(at *progress) []int64 {
	ps.mu.Lock()
	defer ps.mu.Unlock()
	ps.expected, ps.length, ps.silent = map[int]place{}, 0, 0
	offsets := slices.Clone(at.Offsets)
	for i, next := range at.Offsets {
		if next <= 0 {
			continue
		}
		want := place{offset: next}
		if i < len(at.Marks) && at.Marks[i] != 0 {
			want = place{next - 1, at.Marks[i]}
		}
		ps.expected[i], offsets[i], ps.length = want, want.offset, ps.length+want.offset+1
	}
	return offsets
}

// check reports whether a delivery was already forwarded. After an error, the caller must call
// rewind.
func (ps *places) check(p *heldMessage) (wasCarried bool, err error) {
	ps.mu.Lock()
	defer ps.mu.Unlock()
	want, is := ps.expected[p.partition]
	if !is || p.offset < 0 {
		return false, nil
	}
	delete(ps.expected, p.partition)
	wasCarried = p.offset == want.offset && want.mark != 0
	if p.offset < want.offset || wasCarried && markOf(p) != want.mark {
		ps.isOther = true
		return false, errAgain
	}
	return wasCarried, nil
}

// isBeyond records a check of the stream's length, and reports whether an expected message is
// missing. A stream that is long enough is only slow.
func (ps *places) isBeyond(length int64, isBusy bool) bool {
	ps.mu.Lock()
	defer ps.mu.Unlock()
	ps.silent++
	if isBusy || len(ps.expected) == 0 || length >= ps.length {
		ps.silent = 0
	}
	return ps.silent >= silentLooks
}

// rewind resets the invalid offsets to 0, and reports whether there were any.
func (ps *places) rewind(at *progress) bool {
	ps.mu.Lock()
	defer ps.mu.Unlock()
	if ps.isOther {
		at.Offsets, at.Marks = []int64{0}, nil
		return true
	}
	if ps.silent < silentLooks {
		return false
	}
	for i := range ps.expected {
		at.Offsets[i] = 0
		if i < len(at.Marks) {
			at.Marks[i] = 0
		}
	}
	return len(ps.expected) > 0
}
