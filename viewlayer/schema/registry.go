package schema

import (
	"encoding/json"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/viewlayer/internal/waitlock"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// Type names a schema language.
type Type string

// The types.
const (
	Avro     Type = "AVRO"
	JSON     Type = "JSON"
	Protobuf Type = "PROTOBUF"
)

// Reference gives a version of another subject the name by which a schema uses it.
type Reference struct {
	Name    string `json:"name"`
	Subject string `json:"subject"`
	Version int    `json:"version"`
}

// Schema is the content that a schema ID refers to.
type Schema struct {
	ID         int
	GUID       string
	Type       Type
	Text       string
	References []Reference
	// Metadata and RuleSet are JSON objects, or nil. They are stored, but the rules are not executed.
	Metadata, RuleSet json.RawMessage

	digest []byte // the same for equal schemas, whatever their metadata and rules
}

// Version is one version of a subject.
type Version struct {
	Subject string
	Number  int
	ID      int
	Deleted bool // soft-deleted
}

// Latest stands for the highest version of a subject.
const Latest = -1

// Options configure a Registry. Only IsMigrating is optional.
type Options struct {
	Store *logstore.Store
	Now   func() time.Time
	After func(time.Duration) <-chan time.Time
	NewID func() [16]byte // returns a random ID
	// IsMigrating reports whether some of a vhost's clients may still use another registry.
	IsMigrating func(vhost string) bool
}

// Registry holds the schemas of all vhosts. Its methods may be called from any goroutine.
type Registry struct {
	Options
	// changing is held while this node makes a change, so that its own changes do not conflict.
	changing  waitlock.Lock
	parsed    *cache
	bulky     chan struct{} // see jsonschema.Parser
	contracts contracts
	tallies   tallies
	spread    atomic.Pointer[topic.Spread]
}

// Open returns the registry that a store holds.
func Open(o Options) *Registry {
	r := &Registry{Options: o, changing: waitlock.New(), tallies: tallies{all: map[contractKey]*Tally{}}}
	r.parsed, r.bulky = newCache(r.contracts.forget), make(chan struct{}, 1)
	return r
}

// Vhost is the registry of one vhost.
type Vhost struct {
	r            *Registry
	name, prefix string
	assumed      *[]Assumed // nil except in an import's dry run
}

// In returns the registry of a vhost.
func (r *Registry) In(vhost string) Vhost {
	return Vhost{r: r, name: vhost, prefix: vhostPrefix(vhost)}
}

// All returns the versions of the subjects whose names begin with a prefix, in order.
func (v Vhost) All(prefix string, withDeleted bool) (all []Version) {
	v.r.Store.Scan(v.versionsPrefix()+prefix, func(key string, value []byte) bool {
		if x := decodeVersion(key[len(v.versionsPrefix()):], value); withDeleted || !x.Deleted {
			all = append(all, x)
		}
		return true
	})
	return all
}

// Versions returns a subject's versions. The result is never empty.
func (v Vhost) Versions(subject string, withDeleted bool) ([]Version, error) {
	all := v.All(subject+"\x00", withDeleted)
	if len(all) == 0 || strings.Contains(subject, "\x00") {
		return nil, noSubject(subject)
	}
	return all, nil
}

// Version returns a version of a subject by its number, or the Latest.
func (v Vhost) Version(subject string, number int, withDeleted bool) (Version, error) {
	if x, ok := v.version(subject, number); ok && (withDeleted || !x.Deleted) {
		return x, nil
	}
	all, err := v.Versions(subject, withDeleted)
	if err != nil {
		return Version{}, err
	} else if number != Latest {
		return Version{}, noVersion(number)
	}
	return all[len(all)-1], nil
}

func (v Vhost) version(subject string, n int) (x Version, exists bool) {
	place := Version{Subject: subject, Number: n}.place()
	value, exists := v.r.Store.Get(v.versionsPrefix() + place)
	return decodeVersion(place, value), exists && n > 0 && n <= numberMax
}

// Schema returns the schema with an id.
func (v Vhost) Schema(id int) (*Schema, error) {
	value, exists := v.r.Store.Get(v.schemaKey(id))
	if !exists || id < 0 || id > numberMax {
		return nil, Refuse(NoSchema, "the schema %d is not found", id)
	}
	return decodeSchema(id, value)
}

// ByGUID returns the schema with a GUID.
func (v Vhost) ByGUID(guid string) (*Schema, error) {
	value, exists := v.r.Store.Get(v.guidKey(strings.ToLower(guid)))
	if !exists {
		return nil, Refuse(NoSchema, "the schema %s is not found", guid)
	}
	return v.Schema(numberAtEnd(value))
}

// Uses returns the versions that use a schema.
func (v Vhost) Uses(id int, withDeleted bool) (all []Version) {
	prefix := v.usesPrefix(id)
	v.r.Store.Scan(prefix, func(key string, _ []byte) bool {
		x := decodeVersion(key[len(prefix):], nil)
		if x, ok := v.version(x.Subject, x.Number); ok && (withDeleted || !x.Deleted) {
			all = append(all, x)
		}
		return true
	})
	return all
}

// Referrers returns the ids of the schemas that refer to a version. Without withDeleted it leaves
// out those that only deleted versions use.
func (v Vhost) Referrers(x Version, withDeleted bool) []int {
	ids := v.numbersBelow(v.referrersPrefix(x.Subject, x.Number))
	return slices.DeleteFunc(ids, func(id int) bool { return len(v.Uses(id, withDeleted)) == 0 })
}

// numbersBelow returns the numeric suffixes of the keys with a prefix.
func (v Vhost) numbersBelow(prefix string) []int {
	all := []int{}
	v.r.Store.Scan(prefix, func(key string, _ []byte) bool {
		all = append(all, numberAtEnd(key))
		return true
	})
	return all
}
