// Package claims is the format of the records in the index topic: which messages of a queue are
// claimed by whom, and which have come back. All nodes and releases read these records, and so may
// Kafka clients, so a reader ignores the fields that it does not know.
//
// The package neither reads the log nor commits to it, and knows no rule of queues. Start with
// Entry, which has the layout, then read Writer.
package claims

import (
	"bytes"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"strconv"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/record"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// Span is a run of offsets, First <= o < End, whose messages have the same counters.
type Span struct {
	First, End       int64
	Acquired, Failed uint32
}

// The kinds of index records.
const (
	KindClaim    = "claim"
	KindReturned = "returned"
)

// Entry is an index record, decoded. Its form is JSON, so that whoever reads the topic sees what it
// says:
//
//	key    <namespace>/<queue>, the default namespace being only "/"
//	value  {"kind":"claim", "namespace":…, "queue":…, "topic":hex, "partition":n, "ranges":[[first,count],…],
//	        "holder":…, "node":…, "epoch":n, "time":Unix ms}
//
// A range is [first,count], or [first,count,acquired,failed] when the messages have come back
// before: acquired times in all, failed times by a rejection or a lost client. Offsets of a range
// that are deleted do not count. "returned" has no holder; its node and epoch are those of who
// returned the messages. A fifth number, 1, says that they were Interrupted. A claim that the
// log has dealt has "seat":n behind its ranges.
type Entry struct {
	Kind      string    `json:"kind"`
	Namespace string    `json:"namespace"`
	Queue     string    `json:"queue"`
	Topic     string    `json:"topic"`
	Partition int       `json:"partition"`
	Ranges    [][]int64 `json:"ranges"`
	Seat      uint64    `json:"seat"`
	Holder    string    `json:"holder"`
	Node      string    `json:"node"`
	Epoch     uint64    `json:"epoch"`
	Time      int64     `json:"time"`
}

// Parse reads an index record's value.
func Parse(value []byte) (e Entry, id topic.ID, spans []Span, err error) {
	if err = json.Unmarshal(value, &e); err != nil {
		return e, id, nil, fmt.Errorf("index record: %w", err)
	}
	raw, err := hex.DecodeString(e.Topic)
	if err != nil || len(raw) != len(id) {
		return e, id, nil, fmt.Errorf("index record: %q is not a topic id", e.Topic)
	}
	copy(id[:], raw)
	for _, r := range e.Ranges {
		if len(r) != 2 && len(r) != 4 && len(r) != 5 || r[0] < 0 || r[1] < 1 {
			return e, id, nil, fmt.Errorf("index record: %v is not a range", r)
		}
		s := Span{First: r[0], End: r[0] + r[1]}
		if len(r) >= 4 {
			s.Acquired, s.Failed = uint32(r[2]), uint32(r[3])
		}
		if len(r) == 5 {
			s.Failed |= Interrupted
		}
		spans = append(spans, s)
	}
	return e, id, spans, nil
}

// Writer gathers index records into one batch. It belongs to one goroutine at a time.
type Writer struct {
	b   *record.Builder
	buf []byte
}

// Reset begins a batch.
func (w *Writer) Reset() {
	if w.b == nil {
		w.b = record.NewBuilder()
	}
	w.b.Reset()
}

// Len returns how many records there are; the next one's place in the batch.
func (w *Writer) Len() int { return w.b.Len() }

// Add adds a record of a kind. by is the Suffix of a claim, or the Stamp of returned messages.
func (w *Writer) Add(kind string, q Subject, part int, spans []Span, by []byte, at int64) {
	w.buf = append(w.open(kind, q, part, spans), by...)
	w.close(q, at)
}

func (w *Writer) open(kind string, q Subject, part int, spans []Span) []byte {
	b := append(w.buf[:0], `{"kind":"`...)
	b = append(b, kind...)
	b = append(b, q.infix...)
	b = strconv.AppendInt(b, int64(part), 10)
	b = append(b, `,"ranges":[`...)
	for i, s := range spans {
		if i > 0 {
			b = append(b, ',')
		}
		b = append(b, '[')
		b = strconv.AppendInt(b, s.First, 10)
		b = append(b, ',')
		b = strconv.AppendInt(b, s.End-s.First, 10)
		if s.Acquired > 0 || s.Failed > 0 {
			b = append(b, ',')
			b = strconv.AppendUint(b, uint64(s.Acquired), 10)
			b = append(b, ',')
			b = strconv.AppendUint(b, uint64(Failures(s.Failed)), 10)
		}
		if s.Failed&Interrupted != 0 {
			b = append(b, ",1"...)
		}
		b = append(b, ']')
	}
	return append(b, ']')
}

func (w *Writer) close(q Subject, at int64) {
	w.buf = append(w.buf, TimeField...)
	w.buf = strconv.AppendInt(w.buf, at, 10)
	w.buf = append(w.buf, '}')
	w.b.Append(at, q.key, w.buf, nil)
}

// Template returns the form of the claims that the log deals to a seat. by is the holder's Suffix.
func Template(q Subject, seat uint64, by []byte) []byte {
	return fmt.Appendf(nil, `{"kind":"%s%s0,"ranges":[[%s,%s]]%s%d%s%s%s}`,
		KindClaim, q.infix, logstore.ReceiptFirst, logstore.ReceiptCount, SeatField, seat, by, TimeField, logstore.ReceiptTime)
}

// ParseDealt reads the numbers of a claim that the log has made from a Template. Each dealt message
// may have such a claim, so it does without a JSON decoder.
func ParseDealt(value []byte) (seat uint64, s Span, at int64, err error) {
	var numbers [4]int64
	rest := value
	for i, field := range dealtFields {
		_, rest, _ = bytes.Cut(rest, field)
		digits := rest[:max(bytes.IndexAny(rest, ",]}"), 0)]
		if numbers[i], err = strconv.ParseInt(string(digits), 10, 64); err != nil || numbers[i] < 0 {
			return 0, s, 0, fmt.Errorf("index record: a dealt claim has no number behind %q", field)
		}
		if i == 1 && (numbers[i] == 0 || !bytes.HasPrefix(rest[len(digits):], []byte("]]"))) {
			return 0, s, 0, errors.New("index record: a dealt claim must have one range, which is not empty")
		}
	}
	return uint64(numbers[2]), Span{First: numbers[0], End: numbers[0] + numbers[1]}, numbers[3], nil
}

// dealtFields precede the first offset, the count, the seat and the time. No name looks like the
// fields with quotes, because its own quotes are escaped.
var dealtFields = [4][]byte{[]byte(`,"ranges":[[`), []byte(","), SeatField, []byte(TimeField)}

// SeatField is in the claims that the log has dealt, and in no other record.
var SeatField = []byte(`,"seat":`)

// TimeField follows the node and epoch of a record.
const TimeField = `,"time":`

// OriginOf reads the node and epoch of an index record, and nothing else of it if it can.
func OriginOf(value []byte) (node string, epoch uint64, ok bool) {
	if node, epoch, ok = plainOrigin(value); ok {
		return node, epoch, true
	}
	e, _, _, err := Parse(value)
	return e.Node, e.Epoch, err == nil
}

func plainOrigin(value []byte) (node string, epoch uint64, ok bool) {
	at := bytes.LastIndex(value, nodeField)
	if at < 0 {
		return "", 0, false
	}
	rest := value[at+len(nodeField):]
	end := bytes.Index(rest, epochField)
	stop := bytes.LastIndex(rest, []byte(TimeField))
	if end < 2 || stop < end+len(epochField) || rest[0] != '"' || bytes.IndexByte(rest[1:end-1], '\\') >= 0 {
		return "", 0, false
	}
	epoch, err := strconv.ParseUint(string(rest[end+len(epochField):stop]), 10, 64)
	return string(rest[1 : end-1]), epoch, err == nil
}

var (
	nodeField  = []byte(`,"node":`)
	epochField = []byte(`,"epoch":`)
)

// ReturnedMark begins the value of a record of messages that have come back, and of no other.
var ReturnedMark = []byte(`{"kind":"` + KindReturned + `"`)

// Op returns the append of what was gathered.
func (w *Writer) Op(index logstore.Shard) (logstore.Op, error) {
	batch, err := w.b.Build()
	if err != nil {
		return logstore.Op{}, fmt.Errorf("writing index records: %w", err)
	}
	return logstore.AppendBatch(index, batch), nil
}

// Subject is the constant parts of a queue's index records.
type Subject struct{ key, infix []byte }

// SubjectOf encodes them once for all records of a topic's queue.
func SubjectOf(t *topic.Topic) Subject { return Subject{indexKey(t), infix(t)} }

// Key returns the key of the records.
func (s Subject) Key() []byte { return s.key }

func infix(t *topic.Topic) []byte {
	b := append([]byte(nil), `","namespace":`...)
	b = appendJSON(b, t.Namespace)
	b = append(b, `,"queue":`...)
	b = appendJSON(b, t.Name)
	b = append(b, `,"topic":"`...)
	b = hex.AppendEncode(b, t.ID[:])
	return append(b, `","partition":`...)
}

// Suffix is the constant part of a holder's claims.
func Suffix(holder string, stamp []byte) []byte {
	return append(appendJSON([]byte(`,"holder":`), holder), stamp...)
}

// Stamp says which node's, in which epoch, a record is. A queue or holder cannot have a name that
// looks like it: quotes in names are escaped.
func Stamp(node string, epoch uint64) []byte {
	b := appendJSON([]byte(`,"node":`), node)
	b = append(b, `,"epoch":`...)
	return strconv.AppendUint(b, epoch, 10)
}

// appendJSON adds a JSON string. Bytes that are no UTF-8 become U+FFFD: the text is for people, and
// the topic's id says what is meant.
func appendJSON(b []byte, s string) []byte {
	text, err := json.Marshal(s)
	if err != nil {
		panic("a string has no JSON form: " + err.Error())
	}
	return append(b, text...)
}

func indexKey(t *topic.Topic) []byte {
	if t.Namespace == topic.DefaultNamespace {
		return []byte("/" + t.Name)
	}
	return []byte(t.Namespace + "/" + t.Name)
}

// Interrupted is the bit in a message's count of failures which says that it was interrupted once.
const Interrupted = 1 << 31

// Failures returns a message's count of failures without that bit.
func Failures(failed uint32) uint32 { return failed &^ Interrupted }

// topicField precedes the topic's id in an index record. No name contains it: quotes are escaped.
var topicField = []byte(`,"topic":"`)

// TopicOf returns the topic of an index record without parsing the record.
func TopicOf(value []byte) (id topic.ID, ok bool) {
	_, rest, _ := bytes.Cut(value, topicField)
	if len(rest) < 2*len(id) {
		return id, false
	}
	_, err := hex.Decode(id[:], rest[:2*len(id)])
	return id, err == nil
}
