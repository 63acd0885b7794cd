package schema

import (
	"bytes"
	"cmp"
	"context"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/polylog-broker/polylog/internal/errtype"
	"github.com/polylog-broker/polylog/viewlayer/internal/format"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// A record identifies its schema with a marker, which precedes the payload or is in a header. The
// marker is the byte 0 and a four-byte ID, or the byte 1 and a GUID. For Protobuf, the message
// indexes follow.
const idMarker, guidMarker = 1 + 4, 1 + 16

// cutMarker returns nil for the marker if the bytes do not begin with one.
func cutMarker(b []byte) (marker, rest []byte) {
	switch {
	case len(b) >= idMarker && b[0] == 0:
		return b[:idMarker], b[idMarker:]
	case len(b) >= guidMarker && b[0] == 1:
		return b[:guidMarker], b[guidMarker:]
	}
	return nil, b
}

func (v Vhost) byMarker(marker []byte) (*Schema, error) {
	if len(marker) == idMarker {
		return v.Schema(numberAtEnd(marker))
	}
	return v.ByGUID(guidText(marker[1:]))
}

// idOf returns 0 for a GUID that is unknown.
func (v Vhost) idOf(marker []byte) int {
	if len(marker) == guidMarker {
		marker, _ = v.r.Store.Get(v.guidKey(guidText(marker[1:])))
	}
	return numberAtEnd(marker)
}

func (v Vhost) isKnown(marker []byte) bool {
	_, exists := v.r.Store.Get(v.schemaKey(v.idOf(marker)))
	return exists
}

func describeMarker(marker []byte) string {
	if len(marker) == idMarker {
		return fmt.Sprint("the schema id ", numberAtEnd(marker))
	}
	return "the schema " + guidText(marker[1:])
}

// cutIndexes reads the indexes of a Protobuf message. An empty list stands for the first message.
func cutIndexes(b []byte) (indexes []int, rest []byte, err error) {
	count, n := binary.Varint(b)
	for ; n > 0 && count > 0 && count <= format.DepthMax; count-- {
		var index int64
		b = b[n:]
		index, n = binary.Varint(b)
		indexes = append(indexes, int(index))
	}
	if n <= 0 || count != 0 {
		return nil, nil, errors.New("the indexes of the Protobuf message are missing after the schema's id")
	}
	return indexes, b[n:], nil
}

// contract is a snapshot of a subject's live versions at one state of the registry.
type contract struct {
	Vhost
	terms
	headKey string
	head    []byte

	mu       sync.RWMutex
	versions map[string]*term // keyed by the markers that records have used; "" is the version for bodies without a marker
	// missed is the marker for which a catch-up last succeeded, and missedAt is when it began.
	missed   string
	missedAt time.Time
}

// term is a schema version in the form that validation needs.
type term struct {
	id, number int
	kind       Type
	stamp      []byte
	parsed     atomic.Pointer[format.Schema]
}

type contractKey struct{ vhost, subject string }

// terms are the settings that all topics with the same contract share.
type terms struct {
	vhost, subject string
	bare           int // the version for bodies without a marker, or Latest
	ignoresFormats bool
}

// bareVersion returns the number of the version for a topic's bodies without a marker, or Latest.
func bareVersion(rule *topic.SchemaRule) int { return cmp.Or(rule.Version, Latest) }

const contractsMax = 10_000

type contracts struct {
	mu  sync.RWMutex
	all map[terms]*contract
}

// forget drops all contracts, so that they do not keep schemas that the cache has dropped.
func (cs *contracts) forget() {
	cs.mu.Lock()
	defer cs.mu.Unlock()
	cs.all = nil
}

func (r *Registry) contract(key terms) *contract {
	cs := &r.contracts
	cs.mu.RLock()
	c := cs.all[key]
	cs.mu.RUnlock()
	if c != nil {
		if head, _ := r.Store.Get(c.headKey); bytes.Equal(head, c.head) {
			return c
		}
	}
	v := r.In(key.vhost)
	c = &contract{Vhost: v, terms: key, headKey: v.headKey(), versions: map[string]*term{}}
	c.head, _ = r.Store.Get(c.headKey)
	cs.mu.Lock()
	defer cs.mu.Unlock()
	if cs.all == nil || len(cs.all) >= contractsMax {
		cs.all = map[terms]*contract{}
	}
	cs.all[key] = c
	return c
}

// find returns the version that a marker names, or nil. An empty marker selects the version for
// bodies without a marker.
func (c *contract) find(marker []byte) *term {
	c.mu.RLock()
	t := c.versions[string(marker)]
	c.mu.RUnlock()
	if t != nil {
		return t
	}
	s, x, ok := c.read(marker)
	if !ok {
		return nil
	}
	guid, _ := hex.DecodeString(strings.ReplaceAll(s.GUID, "-", "")) // it was checked when it was stored
	t = &term{id: s.ID, number: x.Number, kind: s.Type, stamp: append([]byte{1}, guid...)}
	if s.Type == Protobuf {
		t.stamp = append(t.stamp, 0)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.versions[string(marker)] = t
	return t
}

func (c *contract) read(marker []byte) (s *Schema, x Version, ok bool) {
	if len(marker) == 0 {
		x, err := c.Version(c.subject, c.bare, false)
		if err == nil {
			s, err = c.Schema(x.ID)
		}
		return s, x, err == nil
	}
	id := c.idOf(marker)
	c.r.Store.Scan(c.usesPrefix(id)+c.subject+"\x00", func(key string, _ []byte) bool {
		if found, exists := c.version(c.subject, numberAtEnd(key)); exists && !found.Deleted {
			x, ok = found, true
		}
		return true
	})
	if !ok {
		return nil, x, false
	}
	s, err := c.Schema(id)
	return s, x, err == nil
}

func (c *contract) fit(t *term, payload []byte, indexes []int) error {
	parsed := t.parsed.Load()
	if parsed == nil {
		s, err := c.Schema(t.id)
		parsed = new(format.Schema)
		if err == nil {
			*parsed, err = c.parseFor(context.Background(), s, c.ignoresFormats)
		}
		if err != nil {
			return c.violation(t, err)
		}
		t.parsed.Store(parsed)
	}
	return c.violation(t, (*parsed).Check(payload, indexes))
}

func (c *contract) violation(t *term, err error) error {
	if err == nil {
		return nil
	}
	text := err.Error()
	mismatch, isMismatch := errors.AsType[*format.MismatchError](err)
	if isMismatch && mismatch.Field == "" {
		text = "the payload: " + text
	}
	return &topic.ViolationError{Reason: fmt.Sprintf("%s (version %d of %s)", text, t.number, c.subject), IsSlow: isMismatch && mismatch.IsSlow}
}

// checker checks the keys or the values of the records of one transaction.
type checker struct {
	*contract
	payloads bool
	caughtUp time.Time // when its own last catch-up ended
	marker   []byte    // the marker of the last record, whose version is cached
	last     *term
}

// Check implements topic.Schemas.
func (r *Registry) Check(vhost string, rule *topic.SchemaRule) topic.SchemaCheck {
	var keys, values *checker
	if rule.KeySubject != "" {
		keys = &checker{contract: r.contract(terms{vhost, rule.KeySubject, Latest, false})}
	}
	if rule.Subject != "" {
		values = &checker{contract: r.contract(terms{vhost, rule.Subject, bareVersion(rule), rule.IgnoresFormats}), payloads: rule.Payloads}
	}
	return func(c topic.Contents, mayStamp bool) (stamp []byte, err error) {
		if keys != nil && c.Key != nil {
			if _, err := keys.check(c.Key, c.KeyID, false); errtype.Is[*topic.ViolationError](err) {
				return nil, &topic.ViolationError{Reason: "the key: " + err.Error()}
			} else if err != nil {
				return nil, err
			}
		}
		if values == nil || c.Value == nil {
			return nil, nil
		}
		return values.check(c.Value, c.ValueID, mayStamp && rule.Stamps)
	}
}

// check catches up with the other nodes before it rejects a record, because another node may have
// just stored the matching version.
func (c *checker) check(payload, header []byte, stamps bool) (stamp []byte, err error) {
	stamp, unknown, err := c.try(payload, header, stamps)
	if err == nil {
		return stamp, nil
	}
	if err := c.catchUp(unknown); err != nil {
		return nil, err
	}
	if head, _ := c.r.Store.Get(c.headKey); !bytes.Equal(head, c.head) {
		c.contract, c.last = c.r.contract(c.terms), nil
		stamp, _, err = c.try(payload, header, stamps)
	}
	return stamp, err
}

func (c *checker) lookUp(marker []byte) *term {
	if c.last == nil || !bytes.Equal(marker, c.marker) {
		c.marker, c.last = append(c.marker[:0], marker...), c.find(marker)
	}
	return c.last
}

// try returns the marker as unknown if it names no version.
func (c *checker) try(payload, header []byte, stamps bool) (stamp, unknown []byte, err error) {
	if header != nil {
		marker, rest := cutMarker(header)
		if marker == nil {
			return nil, nil, &topic.ViolationError{Reason: "the header that should name its schema is malformed"}
		}
		unknown, err = c.tryNamed(marker, rest, payload, true)
		return nil, unknown, err
	}
	marker, rest := cutMarker(payload)
	if marker != nil {
		if unknown, err = c.tryNamed(marker, rest, nil, false); err == nil {
			return nil, nil, nil
		}
	}
	// An Avro payload without a marker can begin with bytes that look like one.
	switch t := c.lookUp(nil); {
	case t == nil && c.bare != Latest:
		if marker == nil {
			err = &topic.ViolationError{Reason: fmt.Sprintf("the subject %s has no version %d, which %s requires", c.subject, c.bare, topic.ConfigSchemaVersion)}
		}
		return nil, unknown, err
	case t == nil:
		return nil, unknown, &topic.ViolationError{Reason: "the subject " + c.subject + " has no schema"}
	case marker != nil && (t.kind != Avro || !c.payloads && !stamps):
		return nil, unknown, err
	case !c.payloads && !stamps:
		return nil, nil, &topic.ViolationError{Reason: "it has no schema ID of the subject " + c.subject + " in a prefix or a header"}
	default:
		if bare := c.fit(t, payload, nil); bare != nil && marker != nil {
			return nil, unknown, c.blame(marker, err, bare)
		} else if bare != nil || !stamps {
			return nil, nil, bare
		}
		return t.stamp, nil, nil
	}
}

// blame chooses the error to report for a payload that is invalid both with and without its marker.
func (c *checker) blame(marker []byte, named, bare error) error {
	if c.isKnown(marker) {
		return named
	}
	return &topic.ViolationError{Reason: fmt.Sprintf("%v; if its first bytes are a schema ID prefix: %v", bare, named)}
}

// tryNamed checks a record with a marker. The payload follows the marker unless that is in a
// header.
func (c *checker) tryNamed(marker, rest, payload []byte, inHeader bool) (unknown []byte, err error) {
	t := c.lookUp(marker)
	if t == nil {
		return slices.Clone(marker), &topic.ViolationError{Reason: describeMarker(marker) + " is not a version of " + c.subject}
	}
	if !c.payloads {
		return nil, nil
	}
	var indexes []int
	if t.kind == Protobuf {
		if indexes, rest, err = cutIndexes(rest); err != nil {
			return nil, c.violation(t, err)
		}
	}
	if !inHeader {
		payload = rest
	}
	return nil, c.fit(t, payload, indexes)
}
