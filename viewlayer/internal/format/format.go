// Package format defines the interface common to the three schema languages. The subpackages avro,
// jsonschema and protobuf implement it, independently of the broker.
//
// Third-party libraries parse the schemas. These packages limit the time and memory spent on a
// schema or payload. They never access files or the network, so a schema can refer only to the
// sources passed in.
package format

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"strings"
	"unicode/utf8"
)

// Schema is a parsed schema. Its methods may be called from any goroutine.
type Schema interface {
	// Text returns the schema as the registry stores and serves it.
	Text() string
	// Identity returns a text that equal schemas share. The log stores its digest, so it must never
	// change.
	Identity() string
	// Meaning recognizes more spellings of a schema than Identity, and covers the sources too.
	Meaning() Meaning
	// Flaw returns nil unless the schema had to be corrected beyond what all releases do.
	Flaw() *Flaw
	// Size returns about how many bytes of memory the schema holds.
	Size() int
	// Check returns a *MismatchError unless the payload is valid. message holds Protobuf's indexes of
	// the payload's message, and is empty for the first message and in the other languages.
	Check(payload []byte, message []int) error
	// JSON returns a payload as JSON, for people to read.
	JSON(payload []byte, message []int) ([]byte, error)
	// Reads returns why a reader with this schema cannot read all that the writer's schema allows.
	// The writer has the same language.
	Reads(writer Schema) (problems []string)
}

// Meaning holds the digests by which a schema is found even if a library has formatted it
// differently.
type Meaning struct {
	// Whole covers everything that the author has written.
	Whole [sha256.Size]byte
	// Generated omits what a code generator adds or drops.
	Generated [sha256.Size]byte
}

// Flaw is a defect that other registries accept, and that does not affect the encoding.
type Flaw struct {
	Reason error // why the schema is invalid as written
	// IsGrave means that other registries keep such a schema if they have it, but accept no new one.
	IsGrave bool
}

// Source is a schema that another one refers to by this name. In a list of sources, each comes
// after those that it refers to.
type Source struct{ Name, Text string }

const (
	// TextMax bounds the bytes of one schema.
	TextMax = 512 << 10
	// DepthMax bounds the nesting of a schema and of a payload.
	DepthMax = 100
	// ShownMax bounds the bytes of a payload that is turned into JSON.
	ShownMax = 256 << 10
	// ProblemsMax bounds the result of Schema.Reads.
	ProblemsMax = 20

	reasonMax = 300
)

// Clean removes a byte order mark, ends each line with a line feed, and checks a schema's size.
func Clean(text string) (string, error) {
	text = strings.ReplaceAll(strings.TrimPrefix(text, "\ufeff"), "\r\n", "\n")
	text = strings.ReplaceAll(text, "\r", "\n")
	switch {
	case len(text) > TextMax:
		return "", fmt.Errorf("the schema has %d bytes, and at most %d are allowed", len(text), TextMax)
	case !utf8.ValidString(text):
		return "", errors.New("the schema is not in UTF-8")
	}
	return text, nil
}

// MismatchError means that a payload is invalid under its schema.
type MismatchError struct {
	Field  string // such as items[2].price; empty for the payload as a whole
	Reason string
	IsSlow bool // the check timed out
}

func (e *MismatchError) Error() string {
	if e.Field == "" {
		return Shorten(e.Reason)
	}
	return "field " + Shorten(e.Field) + ": " + Shorten(e.Reason)
}

// Mismatch returns the error of a value. Its callers add the field with Within.
func Mismatch(format string, args ...any) *MismatchError {
	return &MismatchError{Reason: fmt.Sprintf(format, args...)}
}

// Within puts the name of the enclosing field, or an index in brackets, before the error's field.
func (e *MismatchError) Within(outer string) *MismatchError {
	outer = Shorten(outer)
	if e.Field != "" && e.Field[0] != '[' {
		outer += "."
	}
	e.Field = outer + e.Field
	return e
}

func TooDeep() *MismatchError { return Mismatch("is nested more than %d levels deep", DepthMax) }

// ErrTooLargeToShow refuses to turn a large payload into JSON.
var ErrTooLargeToShow = fmt.Errorf("only payloads of up to %d KiB are decoded", ShownMax>>10)

// Shorten bounds a text that may quote a schema or a payload, and makes it valid UTF-8.
func Shorten(text string) string {
	if len(text) > reasonMax {
		text = text[:reasonMax] + "..."
	}
	return strings.ToValidUTF8(text, "?")
}
