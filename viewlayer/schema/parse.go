package schema

import (
	"cmp"
	"container/list"
	"context"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"sync"

	"github.com/polylog-broker/polylog/viewlayer/internal/format"
	"github.com/polylog-broker/polylog/viewlayer/internal/format/avro"
	"github.com/polylog-broker/polylog/viewlayer/internal/format/jsonschema"
	"github.com/polylog-broker/polylog/viewlayer/internal/format/protobuf"
)

const (
	// TextMax bounds the bytes of a schema.
	TextMax = format.TextMax
	// sourcesMax and sourceBytesMax limit the schemas that one schema references, directly or
	// indirectly.
	sourcesMax, sourceBytesMax = 200, 1 << 20
	contractMax                = 64 << 10 // bytes of metadata, and of rules
	// cacheBytes bounds the memory of the parsed schemas that a node keeps.
	cacheBytes = 128 << 20
)

// prepare converts a client's schema to its stored form, and parses it.
func (v Vhost) prepare(ctx context.Context, s *Schema) (parsed format.Schema, err error) {
	if s.Type == "" {
		s.Type = Avro
	}
	if len(s.Text) > 2*TextMax { // base64 and CRLF may shrink
		return nil, Refuse(TooLarge, "the schema has %d bytes, and at most %d are allowed", len(s.Text), TextMax)
	}
	s.References = slices.Clone(s.References)
	for i, r := range s.References[:min(len(s.References), sourcesMax+1)] {
		number, _, err := v.referenced(r)
		if err != nil || r.Name == "" || len(r.Name) > 1024 {
			return nil, Refuse(InvalidSchema, "invalid reference %q: it must have a name, and version %d of the subject %q must exist",
				format.Shorten(r.Name), r.Version, format.Shorten(r.Subject))
		}
		s.References[i].Version = number
	}
	if s.Metadata, err = normalObject("metadata", s.Metadata); err != nil {
		return nil, err
	}
	if s.RuleSet, err = normalObject("ruleSet", s.RuleSet); err != nil {
		return nil, err
	}
	s.digest = nil // parse treats a schema with a digest as a stored one
	if parsed, err = v.parse(ctx, s); err != nil {
		return nil, err
	}
	references := slices.SortedFunc(slices.Values(s.References), func(a, b Reference) int { return strings.Compare(a.Name, b.Name) })
	digest := sha256.New()
	fmt.Fprintf(digest, "%s %#v %s", s.Type, references, parsed.Identity())
	s.Text, s.digest = parsed.Text(), digest.Sum(nil)
	return parsed, nil
}

// checkFlaw rejects a flawed schema if only an import may store it.
func checkFlaw(s *Schema, parsed format.Schema, isImport bool) error {
	if flaw := parsed.Flaw(); flaw != nil && flaw.IsGrave && !isImport {
		return Refuse(InvalidSchema, "invalid %s schema: %v", s.Type, flaw.Reason)
	}
	return nil
}

// normalObject sorts the keys of a JSON object and drops those with null. It may return nil.
func normalObject(name string, text json.RawMessage) (json.RawMessage, error) {
	if len(text) == 0 || string(text) == "null" {
		return nil, nil
	}
	var object map[string]any
	if len(text) <= contractMax {
		value, _, _ := format.DecodeJSON(text)
		object, _ = value.(map[string]any)
	}
	if object == nil {
		return nil, Refuse(InvalidSchema, "%s must be a JSON object of at most %d bytes", name, contractMax)
	}
	for key, value := range object {
		if value == nil {
			delete(object, key)
		}
	}
	if len(object) == 0 {
		return nil, nil
	}
	return json.RawMessage(format.SortedJSON(object)), nil
}

// sources collects the schemas that a schema references, in dependency order.
type sources struct {
	v     Vhost
	list  []format.Source
	seen  map[string]bool // reference names; the first use of a name wins, as in a compiler
	bytes int
}

func (c *sources) add(s *Schema) error {
	for _, r := range s.References {
		if c.seen[r.Name] {
			continue
		}
		c.seen[r.Name] = true
		_, source, err := c.v.referenced(r)
		if err != nil || source.Type != s.Type {
			return Refuse(InvalidSchema, "version %d of the subject %q is not a schema of the type %s", r.Version, r.Subject, s.Type)
		}
		if c.bytes += len(source.Text); len(c.seen) > sourcesMax || c.bytes > sourceBytesMax {
			return errSources
		}
		if err := c.add(source); err != nil {
			return err
		}
		if s.Type != Avro || !slices.ContainsFunc(c.list, func(other format.Source) bool { return other.Text == source.Text }) {
			c.list = append(c.list, format.Source{Name: r.Name, Text: source.Text})
		}
	}
	return nil
}

var errSources = Refuse(InvalidSchema, "a schema can refer to at most %d others, with a total size of at most %d KiB", sourcesMax, sourceBytesMax>>10)

// parse returns a schema's parsed form, from the cache if it is there. The form may be an *opaque.
func (v Vhost) parse(ctx context.Context, s *Schema) (format.Schema, error) {
	return v.parseFor(ctx, s, false)
}

// parseFor is parse for a topic, which may ignore the keyword "format" of a JSON Schema.
func (v Vhost) parseFor(ctx context.Context, s *Schema, ignoresFormats bool) (format.Schema, error) {
	if len(s.References) > sourcesMax {
		return nil, errSources
	}
	c := sources{v: v, seen: map[string]bool{}}
	if err := c.add(s); err != nil {
		return nil, err
	}
	digest := sha256.New()
	for _, source := range append(c.list, format.Source{Name: string(s.Type), Text: s.Text}) {
		fmt.Fprintf(digest, "%d %d %s%s", len(source.Name), len(source.Text), source.Name, source.Text)
	}
	if ignoresFormats && s.Type == JSON {
		fmt.Fprint(digest, "without formats")
	}
	semaphore := v.r.parsed.stored
	if s.digest == nil {
		semaphore = v.r.parsed.sent
	}
	return v.r.parsed.get(ctx, semaphore, [sha256.Size]byte(digest.Sum(nil)), func() (parsed format.Schema, err error) {
		switch s.Type {
		case Avro:
			parsed, err = avro.Parse(s.Text, c.list)
		case JSON:
			parsed, err = jsonschema.Parser{Now: v.r.Now, IgnoresFormats: ignoresFormats, Bulky: v.r.bulky}.Parse(s.Text, c.list)
		case Protobuf:
			parsed, err = protobuf.Parse(s.Text, c.list)
		default:
			return nil, Refuse(InvalidSchema, "the type is %q, but must be AVRO, JSON or PROTOBUF", format.Shorten(string(s.Type)))
		}
		if err != nil {
			return newOpaque(s, err), nil
		}
		return parsed, nil
	})
}

// Serialized returns a Protobuf schema as its descriptor in base64, and any other as its text.
func (v Vhost) Serialized(ctx context.Context, s *Schema) (string, error) {
	if s.Type != Protobuf {
		return s.Text, nil
	}
	parsed, err := v.parse(ctx, s)
	if err = cmp.Or(err, refuseOpaque(parsed)); err != nil {
		return "", err
	}
	return protobuf.Serialized(parsed), nil
}

// cache holds parsed schemas by a digest of their text and their sources, so no entry gets
// outdated.
type cache struct {
	// Each channel is a semaphore that is held while a schema is parsed, which may use tens of MiB.
	// Stored schemas have their own, so that publishers never wait behind schemas that clients submit.
	sent, stored chan struct{}
	dropped      func() // called after entries were evicted

	mu      sync.Mutex
	entries map[[sha256.Size]byte]*list.Element
	byUse   list.List // of cached, most recently used first
	bytes   int
}

type cached struct {
	key [sha256.Size]byte
	format.Schema
}

func newCache(dropped func()) *cache {
	return &cache{dropped: dropped, sent: make(chan struct{}, 1), stored: make(chan struct{}, 1), entries: map[[sha256.Size]byte]*list.Element{}}
}

func (c *cache) find(key [sha256.Size]byte) format.Schema {
	c.mu.Lock()
	defer c.mu.Unlock()
	e := c.entries[key]
	if e == nil {
		return nil
	}
	c.byUse.MoveToFront(e)
	return e.Value.(cached).Schema
}

func (c *cache) get(ctx context.Context, semaphore chan struct{}, key [sha256.Size]byte, parse func() (format.Schema, error)) (format.Schema, error) {
	if parsed := c.find(key); parsed != nil {
		return parsed, nil
	}
	select {
	case semaphore <- struct{}{}:
		defer func() { <-semaphore }()
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	if parsed := c.find(key); parsed != nil {
		return parsed, nil
	}
	parsed, err := parse()
	if err != nil {
		return nil, err
	}
	c.add(cached{key, parsed})
	return parsed, nil
}

// add evicts the least recently used entries if the cache is full. It frees an eighth at once,
// because every topic then looks up its schema again, which also marks the entries in use.
func (c *cache) add(entry cached) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.entries[entry.key] != nil { // the other semaphore's holder has added it
		return
	}
	if c.bytes += entry.Size(); c.bytes > cacheBytes {
		for c.bytes > cacheBytes-cacheBytes/8 && c.byUse.Len() > 0 {
			oldest := c.byUse.Remove(c.byUse.Back()).(cached)
			c.bytes -= oldest.Size()
			delete(c.entries, oldest.key)
		}
		c.dropped()
	}
	c.entries[entry.key] = c.byUse.PushFront(entry)
}
