// Package replies lets a direct reply bypass the replicated log, without loss, duplication or
// reordering (docs/internals/decisions/0330-direct-replies-bypass-the-log.md).
//
// The publisher's node sends an Offer to the consumer's node, and stores the reply if the offer is
// refused. If no response comes, it stores the reply with the offer's ID. The consumer's History
// decides which offers to accept, and recognizes the stored copies of those that it has accepted.
//
// The package sends and stores nothing itself.
package replies

import (
	"cmp"
	"encoding/binary"
	"errors"
	"slices"

	"github.com/polylog-broker/polylog/logstore/record"
)

// ID identifies an offer. A sender makes its next offer only when the previous one was answered or
// its copy was stored.
type ID struct {
	Sender Sender
	Number uint64 // starts at 1
}

// Sender is unique in a cluster, also across restarts.
type Sender [16]byte

// Offer precedes a batch with the reply's record in a request.
type Offer struct {
	Queue [16]byte
	Next  int64 // the queue's end offset on the publisher's node
	ID    ID
}

// Encode returns the request that offers the builder's record.
func (o Offer) Encode(b *record.Builder) ([]byte, error) {
	request, err := binary.Append(nil, binary.BigEndian, o)
	if err != nil {
		return nil, err
	}
	return b.AppendTo(request)
}

// Decode reverses Encode. The record shares the request's bytes.
func Decode(request []byte) (o Offer, rec record.Record, timestamp int64, err error) {
	n, err := binary.Decode(request, binary.BigEndian, &o)
	if err != nil {
		return o, rec, 0, err
	}
	rec, timestamp, err = firstRecord(request[n:])
	return o, rec, timestamp, err
}

func firstRecord(raw []byte) (record.Record, int64, error) {
	batch, _, err := record.Parse(raw)
	if err != nil {
		return record.Record{}, 0, err
	}
	it := batch.Iter(new(record.Scratch))
	if !it.Next() {
		return record.Record{}, 0, cmp.Or(it.Err(), errors.New("the offer has no record"))
	}
	return it.Record(), it.Timestamp(), nil
}

// idHeader is the last header of a reply that was stored because its offer got no response.
const idHeader = "_reply_offer"

func HeadersWithID(rec record.Record, id ID) []record.RecordHeader {
	value := binary.BigEndian.AppendUint64(slices.Clone(id.Sender[:]), id.Number)
	return append(rec.AppendHeaders(nil), record.RecordHeader{Key: []byte(idHeader), Value: value})
}

// CutID returns a stored record as it was offered, and the offer's ID. Any other record is returned
// unchanged, with the zero ID.
func CutID(rec record.Record) (record.Record, ID) {
	var last record.RecordHeader
	for it := rec.Headers(); it.Next(); {
		last = it.Header()
	}
	const senderBytes = len(Sender{})
	if string(last.Key) != idHeader || len(last.Value) != senderBytes+8 {
		return rec, ID{}
	}
	b := record.NewBuilder()
	b.Append(0, rec.Key, rec.Value, rec.AppendHeaders(nil)[:rec.HeaderCount()-1])
	raw, _ := b.AppendTo(nil) // firstRecord fails too if this does
	if plain, _, err := firstRecord(raw); err == nil {
		rec = plain
	}
	return rec, ID{Sender(last.Value), binary.BigEndian.Uint64(last.Value[senderBytes:])}
}
