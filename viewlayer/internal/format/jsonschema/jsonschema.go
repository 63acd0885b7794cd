// Package jsonschema supports JSON Schema drafts 4 to 2020-12. A library compiles schemas and
// validates payloads. It has no resource limits, so cost.go computes the cost of a validation
// first. skim.go is a fast path for most valid payloads. The compatibility rules are in
// compatible.go, keywords.go and unevaluated.go.
package jsonschema

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	lib "github.com/santhosh-tekuri/jsonschema/v6"
	"github.com/santhosh-tekuri/jsonschema/v6/kind"
	"golang.org/x/text/language"
	"golang.org/x/text/message"

	"github.com/polylog-broker/polylog/viewlayer/internal/format"
)

const (
	// base is what relative references are resolved against. Nothing is loaded from it.
	base    = "schema://registry/"
	ownURL  = base + "default"
	quickly = base + "default-negated"
	// objectsMax bounds a schema with its sources, because compiling takes the square of their number.
	objectsMax = 4096
	// pathsMax bounds the sum of the lengths of their JSON pointers, which the library keeps.
	pathsMax = 2 << 20
)

type schema struct {
	text, identity string
	digest         [sha256.Size]byte
	root           *lib.Schema
	// negated accepts what root refuses. Below "not" the library collects no details of errors.
	negated *lib.Schema
	shape   *shape // the shape of root
	objects int
	size    int
	now     func() time.Time
	bulky   chan struct{}
	flaw    *format.Flaw
}

// Parser parses schemas for one registry.
type Parser struct {
	Now            func() time.Time // limits the time of slow patterns
	IgnoresFormats bool             // the keyword "format" is not checked
	// Bulky is a semaphore that each large check of the parsed schemas holds; see bulkyBytes.
	Bulky chan struct{}
}

// Parse parses a schema, whose $ref may name its sources.
func (how Parser) Parse(text string, sources []format.Source) (format.Schema, error) {
	s, err := how.compile(text, sources, false)
	if err != nil {
		flaw := &format.Flaw{Reason: err}
		if s, err = how.compile(text, sources, true); err != nil {
			return nil, err
		}
		s.flaw = flaw
	}
	return s, nil
}

func (how Parser) compile(text string, sources []format.Source, mends bool) (*schema, error) {
	text, document, err := format.CompactJSON(text)
	if err != nil {
		return nil, err
	}
	s := &schema{text: text, identity: format.SortedJSON(document), now: how.Now, bulky: how.Bulky}
	patterns, loader := patternSet{}, sourceLoader{}
	var size extent
	size.add(document, 0)
	for _, source := range sources {
		_, value, err := format.CompactJSON(source.Text)
		if err != nil {
			return nil, fmt.Errorf("the reference %s: %w", source.Name, err)
		}
		size.add(value, 0)
		loader[source.Name], s.size = value, s.size+4*len(source.Text)
	}
	if size.objects > objectsMax || size.paths > pathsMax {
		return nil, fmt.Errorf("the schema and its references have more than %d objects, or their names are too long", objectsMax)
	}
	s.digest = sha256.Sum256([]byte(s.identity + format.SortedJSON(loader)))
	if mends {
		loader.mend(document)
		for _, source := range loader {
			loader.mend(source)
		}
	}
	c := lib.NewCompiler()
	c.DefaultDraft(lib.Draft7) // as in Confluent's registry
	c.UseLoader(loader)
	if how.IgnoresFormats {
		passFormats(c, []any{document, map[string]any(loader)})
	}
	c.UseRegexpEngine(patterns.compile)
	err = errors.Join(c.AddResource(ownURL, document), c.AddResource(quickly, map[string]any{"not": map[string]any{"$ref": ownURL}}))
	if err == nil {
		s.root, err = c.Compile(ownURL)
	}
	if err == nil {
		s.negated, err = c.Compile(quickly)
	}
	if err != nil {
		return nil, compileError(err)
	}
	patterns.isClosed = true
	made := shapes{}
	s.shape = made.of(s.root)
	s.objects, s.size = size.objects, s.size+256*len(made)+8*len(text)+size.objects<<10+2*size.paths+64*patterns.instructions
	return s, nil
}

// passFormats makes each format that a document names accept all values.
func passFormats(c *lib.Compiler, document any) {
	switch v := document.(type) {
	case []any:
		for _, item := range v {
			passFormats(c, item)
		}
	case map[string]any:
		if name, isText := v["format"].(string); isText {
			c.RegisterFormat(&lib.Format{Name: name, Validate: func(any) error { return nil }})
		}
		for _, part := range v {
			passFormats(c, part)
		}
	}
}

// extent measures documents before the library sees them.
type extent struct{ objects, paths int }

func (e *extent) add(value any, path int) {
	e.paths += path / 8
	switch v := value.(type) {
	case bool:
		e.objects++
	case []any:
		for _, item := range v {
			e.add(item, path+4)
		}
	case map[string]any:
		for _, keyword := range []string{"$id", "id"} { // the addresses below an id repeat it
			id, _ := v[keyword].(string)
			path += len(id)
		}
		e.objects, e.paths = e.objects+1, e.paths+path
		for name, part := range v {
			if _, isFlag := part.(bool); !isFlag || !slices.Contains(flags, name) {
				e.add(part, path+1+len(name))
			}
		}
	}
}

// flags are common keywords whose boolean does not become a separate schema.
var flags = []string{"additionalProperties", "default", "deprecated", "nullable", "readOnly", "uniqueItems"}

// sourceLoader holds the sources by name. It replaces the library's loader, which reads files.
type sourceLoader map[string]any

// Load returns the source with the longest name that the address ends with. A reference has the
// name that its $ref spells, and the library has resolved that against an $id.
func (l sourceLoader) Load(address string) (any, error) {
	if plain, err := url.PathUnescape(address); err == nil {
		address = plain
	}
	best, length := "", -1
	for name := range l {
		tail, _, _ := strings.Cut(strings.TrimLeft(name, "./"), "#")
		matches := address == tail || strings.HasSuffix(address, "/"+tail)
		if matches && (len(tail) > length || len(tail) == length && name < best) {
			best, length = name, len(tail)
		}
	}
	if length < 0 {
		return nil, errors.New("no such reference")
	}
	return l[best], nil
}

func compileError(err error) error {
	text := err.Error()
	if missing, is := errors.AsType[*lib.LoadURLError](err); is {
		text = fmt.Sprintf("%q is not among the schema's references; files and addresses are never read", missing.URL)
	} else if invalid, is := errors.AsType[*lib.SchemaValidationError](err); is {
		if wrong, is := errors.AsType[*lib.ValidationError](invalid.Err); is {
			text = "it is not a JSON Schema: " + mismatch(wrong).Error()
		}
	}
	return errors.New(format.Shorten(strings.NewReplacer(ownURL, "", base, "").Replace(text)))
}

func (s *schema) Text() string     { return s.text }
func (s *schema) Identity() string { return s.identity }
func (s *schema) Size() int        { return s.size }

func (s *schema) Flaw() *format.Flaw { return s.flaw }

// Meaning covers the sources, but knows no more spellings than Identity.
func (s *schema) Meaning() format.Meaning {
	return format.Meaning{Whole: s.digest, Generated: s.digest}
}

const (
	// A check beyond bulkyBytes or detailedSteps takes up to some ten MiB, so only one runs at a time.
	bulkyBytes = 16 << 10
	// detailedSteps bounds the validations that keep the details of each error.
	detailedSteps = 50_000
	bulkySteps    = 5000
)

func (s *schema) Check(payload []byte, _ []int) error {
	if s.shape.takes(payload) {
		return nil
	}
	return s.validate(payload)
}

// validate validates a payload with the library.
func (s *schema) validate(payload []byte) error {
	isAlone := len(payload) > bulkyBytes
	if isAlone {
		s.bulky <- struct{}{}
		defer func() { <-s.bulky }()
	}
	value, _, wrong := format.DecodeJSON(payload)
	if wrong != nil {
		return wrong
	}
	m := meter{limit: min(1024+8*s.objects+32*len(payload), stepsMax), now: s.now}
	m.visit(s.root, value, 0, 0)
	if m.err != nil {
		return m.err
	}
	if !isAlone && m.steps > bulkySteps {
		s.bulky <- struct{}{}
		defer func() { <-s.bulky }()
	}
	if m.steps > detailedSteps {
		if s.negated.Validate(value) == nil {
			return format.Mismatch("does not fit the schema, and is too large to identify the invalid field")
		}
		return nil
	}
	if invalid, is := errors.AsType[*lib.ValidationError](s.root.Validate(value)); is {
		return mismatch(invalid)
	}
	return nil
}

func (s *schema) JSON(payload []byte, _ []int) ([]byte, error) {
	if len(payload) > format.ShownMax {
		return nil, format.ErrTooLargeToShow
	}
	if _, _, wrong := format.DecodeJSON(payload); wrong != nil {
		return nil, wrong
	}
	return payload, nil
}

var english = message.NewPrinter(language.English)

// mismatch returns the cause that lies deepest in the value, and among those the first by name.
func mismatch(e *lib.ValidationError) *format.MismatchError {
	e = deepest(e)
	wrong := format.Mismatch("%s", e.ErrorKind.LocalizedString(english))
	switch k := e.ErrorKind.(type) {
	case *kind.Required:
		wrong = format.Mismatch("is required and missing").Within(k.Missing[0])
	case *kind.AdditionalProperties:
		wrong = format.Mismatch("is not in the schema").Within(slices.Min(k.Properties))
	case *kind.FalseSchema:
		wrong.Reason = "is not allowed"
	}
	for _, name := range slices.Backward(e.InstanceLocation) {
		if _, err := strconv.ParseUint(name, 10, 32); err == nil {
			name = "[" + name + "]"
		}
		wrong.Within(name)
	}
	return wrong
}

func deepest(e *lib.ValidationError) (best *lib.ValidationError) {
	if _, isName := e.ErrorKind.(*kind.PropertyNames); isName || len(e.Causes) == 0 {
		return e
	}
	for _, cause := range e.Causes {
		cause = deepest(cause)
		at := cause.InstanceLocation
		if best == nil || len(at) > len(best.InstanceLocation) || len(at) == len(best.InstanceLocation) && slices.Compare(at, best.InstanceLocation) < 0 {
			best = cause
		}
	}
	return best
}
