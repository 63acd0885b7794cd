package quota

import (
	"encoding/binary"
	"fmt"
	"math"

	"github.com/polylog-broker/polylog/viewlayer/internal/stored"
)

// Kind is what a quota limits.
type Kind uint8

// The kinds are stored by their numbers.
const (
	Produce    Kind = iota // bytes that a client sends
	Fetch                  // bytes that a client is sent
	Work                   // time spent on requests, in hundredths of a second
	Partitions             // partitions created or deleted
	kinds
)

// Names are Kafka's names for the kinds.
var Names = [kinds]string{"producer_byte_rate", "consumer_byte_rate", "request_percentage", "controller_mutation_rate"}

// Rates holds the amount of each kind that is allowed in a second. Zero means no quota.
type Rates [kinds]float64

// Match says how an entity refers to users, or to client ids.
type Match uint8

const (
	// Absent means that the quota is shared by all names.
	Absent Match = iota
	// Default means that each name without its own quota gets a separate quota with these rates.
	Default
	// Exact means one name.
	Exact
)

// Name is the user or the client id of an entity.
type Name struct {
	Match Match
	Text  string // empty unless Match is Exact
}

// Entity is the owner of a quota.
type Entity struct{ User, Client Name }

// Quota is an entity with its rates.
type Quota struct {
	Entity
	Rates Rates
}

// InvalidError says what is wrong with a change.
type InvalidError struct{ What string }

func (e *InvalidError) Error() string { return e.What }

func invalidf(format string, args ...any) error { return &InvalidError{fmt.Sprintf(format, args...)} }

const (
	entityPrefix = "quota/e/"
	versionKey   = "quota/v"
	valueVersion = 1

	nameMax = 1024
)

func (e Entity) check() error {
	switch {
	case e == Entity{}:
		return invalidf("a quota needs a user or a client id")
	case len(e.User.Text) > nameMax || len(e.Client.Text) > nameMax:
		return invalidf("the user and the client id of a quota can have at most %d bytes", nameMax)
	}
	return nil
}

func (e Entity) key() string {
	b := []byte(entityPrefix)
	for _, n := range [...]Name{e.User, e.Client} {
		b = stored.AppendText(append(b, byte(n.Match)), n.Text)
	}
	return string(b)
}

func (r Rates) encode() []byte {
	b := []byte{valueVersion}
	for _, rate := range r {
		b = binary.AppendUvarint(b, math.Float64bits(rate))
	}
	return b
}

func decode(key string, value []byte) (q Quota, err error) {
	r := stored.Read(key, append([]byte{valueVersion}, key[len(entityPrefix):]...), valueVersion)
	q.User, q.Client = Name{Match(r.Uvarint()), r.Text()}, Name{Match(r.Uvarint()), r.Text()}
	if err := r.End(); err != nil {
		return q, err
	}
	r = stored.Read(key, value, valueVersion)
	for kind := range q.Rates {
		q.Rates[kind] = math.Float64frombits(r.Uvarint())
	}
	return q, r.End()
}
