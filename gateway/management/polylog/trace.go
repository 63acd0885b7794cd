package polylog

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/polylog-broker/polylog/gateway/management/confluent"
	"github.com/polylog-broker/polylog/gateway/web/api"
	"github.com/polylog-broker/polylog/gateway/web/httpcall"
	"github.com/polylog-broker/polylog/internal/errtype"
	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/record"
	"github.com/polylog-broker/polylog/viewlayer/access"
	"github.com/polylog-broker/polylog/viewlayer/delay"
	"github.com/polylog-broker/polylog/viewlayer/message"
	"github.com/polylog-broker/polylog/viewlayer/queue"
	"github.com/polylog-broker/polylog/viewlayer/stream"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// A trace finds a message by its id in all topics of a vhost. Like a search, it is a series of
// bounded calls. It starts with the delayed messages, because those later move into topics. It then
// scans the topics in name order: first each topic's partitions, and then its parked dead letters.
// trace_ranges.go chooses the offsets, and readers.go determines a message's state for each reader.

// Traced is the response of trace. It covers only what this call has scanned.
type Traced struct {
	Messages   []*TracedMessage `json:"messages"`
	Unsearched []Unsearched     `json:"unsearched"`
	Since      int64            `json:"since_ms"` // older messages are searched only if they are still unconsumed
	Scanned                     // Remaining is an upper bound
}

type TracedMessage struct {
	Place     string `json:"place"`              // one of the constants below
	Topic     string `json:"topic,omitempty"`    // absent while an exchange delays the message
	Exchange  string `json:"exchange,omitempty"` // the exchange that delays the message
	Partition int    `json:"partition"`          // Partition and Offset are set only if Place is a topic
	Offset    int64  `json:"offset"`
	Time      int64  `json:"time_ms"` // the record's timestamp, or a delayed message's due time
	Protocol  string `json:"protocol"`
	// Header names the header that matched. It is absent if the key matched.
	Header  *string               `json:"header,omitempty"`
	Death   *message.DeathSummary `json:"death,omitempty"`
	Waited  bool                  `json:"waited,omitempty"`  // the death was only the end of a delay
	Capture bool                  `json:"capture,omitempty"` // the topic is a capture topic
	Readers []*ReaderState        `json:"readers"`
}

// These are the values of TracedMessage.Place.
const (
	PlaceTopic   = "topic"
	PlaceDelayed = "delayed" // the message waits for the end of its x-delay
	PlaceParked  = "parked"  // the message is a dead letter that its targets have not accepted yet
)

// Unsearched describes something that a trace has skipped.
type Unsearched struct {
	Reason string `json:"reason"`
	Topic  string `json:"topic,omitempty"`
	Text   string `json:"text"`
}

// unsearchedMax limits how many topics a response lists for one reason.
const unsearchedMax = 20

// tracePlace is a trace's cursor. Its text form is the parameter "next".
type tracePlace struct {
	since  int64  // in Unix ms; fixed by the first call
	topic  string // empty while the delayed messages are scanned
	part   uint64 // a partition, parkedPart, or a shard of delayed messages
	offset int64
}

const parkedPart = topic.PartitionsMax

func (p tracePlace) String() string {
	return fmt.Sprintf("%d,%d,%d,%x", p.since, p.part, p.offset, p.topic) // a name need not be UTF-8
}

func parseTracePlace(text string) (p tracePlace, ok bool) {
	_, _ = fmt.Sscanf(text, "%d,%d,%d,%x", &p.since, &p.part, &p.offset, &p.topic) // the comparison below detects any error
	return p, p.String() == text && p.offset >= 0
}

type tracer struct {
	*call
	*bound
	id           *soughtID
	header, only string // if set, the one header and the one topic that are searched
	withBucket   bool
	count        int

	at      tracePlace
	spent   bool // the call has reached one of its limits
	answer  Traced
	reasons map[string]int // counts the entries of answer.Unsearched
	readers readerFinder

	foreign int64 // delayed messages of other vhosts that were read; this count is not revealed
}

func trace(p *httpcall.Parameters) action {
	id := p.Required("id")
	t := &tracer{
		bound: readBound(p), id: newSoughtID(id), header: p.Text("header"), only: p.Text("topic"),
		withBucket: p.Choice("bucket", "true", "false") == "true", count: int(p.Number("count", 1, 100, 50)), reasons: map[string]int{},
	}
	age, ok := parseAge(cmp.Or(p.Text("since"), "1h"))
	if !ok {
		p.Refuse("since", "must be all, or a duration such as 30m, 12h or 7d")
	}
	next := p.Text("next")
	if t.at, ok = parseTracePlace(next); !ok && next != "" {
		p.Refuse("next", "must be a value from an earlier response")
	}
	return func(c *call) (any, error) {
		t.call, t.readers.call = c, c
		if next == "" && age > 0 {
			t.at.since = max(c.Now().Add(-age).UnixMilli(), 0)
		}
		t.answer = Traced{Messages: []*TracedMessage{}, Unsearched: []Unsearched{}, Since: t.at.since}
		err := t.run()
		t.readers.finish()
		return t.answer, err
	}
}

// parseAge reads a positive duration, which may be in days. It returns 0 for "all".
func parseAge(text string) (age time.Duration, ok bool) {
	if text == "all" {
		return 0, true
	}
	if digits, inDays := strings.CutSuffix(text, "d"); inDays {
		days, err := strconv.ParseUint(digits, 10, 16)
		return time.Duration(days) * 24 * time.Hour, err == nil && days > 0
	}
	age, err := time.ParseDuration(text)
	return age, err == nil && age > 0
}

func (t *tracer) run() error {
	left, err := t.topicsLeft()
	if err == nil && t.at.topic == "" {
		err = t.searchDelayed()
	}
	isDone := !t.spent
	for err == nil && isDone && len(left) > 0 {
		if left[0].Name != t.at.topic {
			t.at = tracePlace{since: t.at.since, topic: left[0].Name}
		}
		if isDone = !t.spent; isDone {
			isDone, err = t.searchTopic(left[0])
		}
		if isGone(err) {
			isDone, err = true, nil
		}
		if isDone {
			left = left[1:]
		}
	}
	t.answer.Scanned = Scanned{Scanned: t.bound.records - t.foreign, Done: isDone, Next: t.at.String()}
	if !isDone {
		t.answer.Remaining = t.countLeft(left)
	}
	return err
}

func isGone(err error) bool {
	return api.IsGone(err) || httpcall.IsAny(err, new(*logstore.UnknownShardError), new(*topic.UnknownIDError))
}

// topicsLeft returns the topics that are still to be searched, by name. It applies the same
// permission rules as the routes that read one topic's messages.
func (t *tracer) topicsLeft() (all []*topic.Topic, err error) {
	if t.only != "" {
		if err := t.Queues.Allow(t.Principal, access.Read, t.only); err != nil {
			return nil, err
		}
		one, err := t.Topics.Find(t.Vhost, t.only)
		if err != nil {
			return nil, err
		}
		return []*topic.Topic{one}, t.checkReadable(one)
	}
	all, err = t.Topics.List(t.Vhost)
	all = slices.DeleteFunc(all, func(one *topic.Topic) bool {
		switch {
		case one.Internal || one.Name < t.at.topic:
		case !t.Principal.May(access.Read, access.Topic(one)):
			t.leaveOut("rights", "", "the topics that the user may not read")
		case one.Owner == "":
			return false
		case t.call.Records(one) > 0:
			t.leaveOut("exclusive", "", "exclusive queues, which only their own connection may read")
		}
		return true
	})
	slices.SortFunc(all, func(a, b *topic.Topic) int { return cmp.Compare(a.Name, b.Name) })
	return all, err
}

// countLeft bounds the records that further calls would read, without delayed and parked ones.
func (t *tracer) countLeft(left []*topic.Topic) (n int64) {
	for _, one := range left {
		for part, sh := range one.Shards {
			var from int64
			if one.Name == t.at.topic && uint64(part) < t.at.part {
				continue
			} else if one.Name == t.at.topic && uint64(part) == t.at.part {
				from = t.at.offset
			}
			live, _ := t.Store.LiveBetween(sh, from, math.MaxInt64) // a deleted topic has none
			n += live
		}
	}
	return n
}

// leaveOut records something that is not searched, unless it is already recorded.
func (t *tracer) leaveOut(reason, topicName, text string) {
	if topicName != "" && t.reasons[reason] >= unsearchedMax {
		topicName, text = "", "parts of further topics ("+reason+")"
	}
	if u := (Unsearched{reason, topicName, text}); !slices.Contains(t.answer.Unsearched, u) {
		t.answer.Unsearched = append(t.answer.Unsearched, u)
		t.reasons[reason]++
	}
}

// survive records an error that affects only some records as an Unsearched entry, and reports
// whether it did.
func (t *tracer) survive(err error, topicName string) bool {
	switch {
	case httpcall.IsAny(err, new(*logstore.BucketError), new(*logstore.NoBucketError)):
		t.leaveOut("bucket", topicName, fmt.Sprintf("records of '%s' in the bucket, which cannot be read now", topicName))
	case errtype.Is[*logstore.CorruptError](err):
		t.leaveOut("damage", topicName, fmt.Sprintf("records of '%s' from a damaged one on", topicName))
	default:
		return false
	}
	return true
}

// match compares the id with a record's key and the values of its headers. Every protocol stores
// ids as plain headers, so no record has to be converted, and no body is read.
func (t *tracer) match(rec record.Record) (header *string, ok bool) {
	contents := topic.Contents{Key: rec.Key}
	for it := rec.Headers(); it.Next(); {
		h := it.Header()
		contents.NoteHeader(h.Key, h.Value)
		if isAmong(t.id.whole, h.Value) && (t.header == "" || t.header == string(h.Key)) {
			return new(string(h.Key[:min(len(h.Key), message.FieldNameMax)])), true
		}
	}
	return nil, t.header == "" && t.matchKey(rec.Key, contents.KeyID)
}

// matchKey reports whether the id is a key or one of its fields. A header may name the key's
// schema.
func (t *tracer) matchKey(key, schemaHeader []byte) bool {
	switch {
	case isAmong(t.id.whole, key):
		return true
	case !t.id.mayBeIn(key):
		return false
	case t.id.isFieldOf(key):
		return true
	}
	rest, isFramed := cutSchemaID(key)
	if !isFramed && schemaHeader == nil {
		return false
	}
	if t.Schemas != nil {
		sees := func(subject string) bool { return confluent.Sees(t.Principal, subject) }
		if d := t.Schemas.In(t.Vhost).DecodeBy(t.Ctx, key, schemaHeader, nil, sees); d != nil {
			return t.id.isFieldOf(d.JSON)
		}
	}
	if isAmong(t.id.framed, rest) || t.id.isFieldOf(rest) {
		return true
	}
	t.leaveOut("schema", "", "the fields of binary keys whose schema is not in this registry, or that the user may not read")
	return false
}

// judge returns the result for a message that has the id, or nil.
func (t *tracer) judge(in *topic.Topic, m *stream.Message) *TracedMessage {
	header, ok := t.match(m.Record)
	if !ok {
		return nil
	}
	return &TracedMessage{
		Time: m.Timestamp, Protocol: protocolOf(m.Record), Header: header, Death: deathOf(new(message.Converter), in, m), Readers: []*ReaderState{},
	}
}

// protocolOf returns the protocol in whose format a record is stored.
func protocolOf(rec record.Record) string {
	protocol := "Kafka"
	if message.IsFromKafka(rec) {
		return protocol
	}
	for it, first := rec.Headers(), true; it.Next(); {
		switch name := string(it.Header().Key); {
		case first && name == message.MovedHeader:
			continue
		case first && name == message.MQTTHeader:
			return "MQTT"
		case first && name == message.ReservedHeader:
			protocol = "AMQP"
		case first:
			return protocol
		case name == message.SectionsHeader:
			return "AMQP 1.0"
		}
		first = false
	}
	return protocol
}

// scan scans a range of a shard from t.at.offset until the call reaches its limit. It calls found
// between reads, because a read's visitor must not block.
func (t *tracer) scan(sh logstore.Shard, within logstore.Range, judge func(*stream.Message) *TracedMessage, found func(*TracedMessage) error) (err error) {
	alone := &topic.Topic{Shards: []logstore.Shard{sh}}
	for within.From = max(within.From, t.at.offset); err == nil && !t.spent && within.From < within.To; {
		var hit *TracedMessage
		within.From, err = stream.Scan(t.Ctx, t.Store, alone, 0, within, func(m *stream.Message) bool {
			hit, t.spent = judge(m), !t.spend(len(m.Record.Value))
			return hit == nil && !t.spent
		})
		t.at.offset = within.From
		if hit != nil {
			t.answer.Messages = append(t.answer.Messages, hit)
			err = cmp.Or(err, found(hit))
			t.spent = t.spent || len(t.answer.Messages) >= t.count || !time.Now().Before(t.until)
		}
	}
	return err
}

// scanWhole scans all of an internal shard, which may have been dropped.
func (t *tracer) scanWhole(sh logstore.Shard, judge func(*stream.Message) *TracedMessage) error {
	first, end, err := t.Store.Bounds(sh)
	if err == nil {
		err = t.scan(sh, logstore.Range{From: first, To: end}, judge, func(*TracedMessage) error { return nil })
	}
	if errtype.Is[*logstore.CorruptError](err) {
		t.leaveOut("damage", "", "delayed or parked messages from a damaged one on")
		return nil
	}
	if isGone(err) {
		return nil
	}
	return err
}

func (t *tracer) searchDelayed() error {
	shards, err := delay.Shards(t.Store)
	for _, sh := range shards {
		if err != nil || t.spent {
			break
		}
		if uint64(sh) > t.at.part {
			t.at.part, t.at.offset = uint64(sh), 0
		}
		if uint64(sh) == t.at.part {
			err = t.scanWhole(sh, t.judgeDelayed)
		}
	}
	return err
}

func (t *tracer) judgeDelayed(envelope *stream.Message) *TracedMessage {
	w := delay.OpenEnvelope(t.Topics, envelope.Record, envelope.Timestamp)
	if w.Namespace != t.Vhost {
		t.foreign++
		return nil
	}
	if t.only != "" && w.Topic != nil && w.Topic.Name != t.only {
		return nil
	}
	if !t.mayRead(w) {
		t.leaveOut("rights", "", "the delayed messages that the user may not read")
		return nil
	}
	rec, err := w.Record()
	if err != nil {
		t.leaveOut("damage", "", "delayed messages that are damaged")
		return nil
	}
	hit := t.judge(new(topic.Topic), &stream.Message{Record: rec, Timestamp: w.Due})
	if hit != nil {
		hit.Place, hit.Exchange = PlaceDelayed, w.Exchange
		if w.Topic != nil {
			hit.Topic = w.Topic.Name
		}
	}
	return hit
}

// searchTopic continues the search in a topic, and reports whether it reached the topic's end.
func (t *tracer) searchTopic(one *topic.Topic) (isDone bool, err error) {
	ranges := traceRanges{tracer: t, topic: one}
	for ; t.at.part < uint64(len(one.Shards)); t.at.part, t.at.offset = t.at.part+1, 0 {
		if t.spent {
			return false, nil
		}
		if err := t.searchPartition(&ranges, int(t.at.part)); err != nil || t.spent {
			return false, err
		}
		t.spent = !time.Now().Before(t.until) // even partitions with nothing to read take time
	}
	if t.at.part != parkedPart {
		t.at.part, t.at.offset = parkedPart, 0
	}
	sh, parks := t.Queues.ParkedShard(one)
	if !parks {
		return true, nil
	}
	err = t.scanWhole(sh, func(m *stream.Message) *TracedMessage {
		hit := t.judge(one, m)
		if hit != nil {
			hit.Place, hit.Topic = PlaceParked, one.Name
		}
		return hit
	})
	return !t.spent, err
}

func (t *tracer) searchPartition(ranges *traceRanges, part int) error {
	one := ranges.topic
	all, err := ranges.of(part)
	if t.bound.records == 0 && len(all) > 0 { // a call must make progress, however long choosing the ranges took
		t.until = time.Now().Add(scanTime)
	}
	var moved uint32
	judge := func(m *stream.Message) *TracedMessage {
		hit := t.judge(one, m)
		if hit != nil {
			hit.Place, hit.Topic, hit.Partition, hit.Offset = PlaceTopic, one.Name, part, m.Offset
			hit.Capture = one.Captures()
			hit.Waited, moved = t.Queues.HasOnlyWaited(one, hit.Death), movedReturns(m)
		}
		return hit
	}
	found := func(hit *TracedMessage) error {
		readers, err := t.readers.of(one, queue.Position{Partition: part, Offset: hit.Offset}, moved)
		hit.Readers = api.OrEmpty(readers)
		return err
	}
	for i := 0; err == nil && !t.spent && i < len(all); i++ {
		if err = t.scan(one.Shards[part], all[i], judge, found); t.survive(err, one.Name) {
			err, t.at.offset, t.spent = nil, max(t.at.offset, all[i].To), !time.Now().Before(t.until)
		}
	}
	return err
}
