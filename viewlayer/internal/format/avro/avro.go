// Package avro supports Avro schemas. A library parses them and checks compatibility. check.go
// validates a payload without materializing its values, and show.go converts a payload to JSON.
package avro

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"weak"

	"github.com/twmb/avro"

	"github.com/polylog-broker/polylog/viewlayer/internal/format"
)

type schema struct {
	text, identity string
	sources        []format.Source
	root           *node
	nodes          int
	degree         degree
	flaw           *format.Flaw
	meaning        func() format.Meaning
	// The library's forms take ten times the memory of the rest, and only Reads needs them. They are
	// rebuilt if the garbage collector has freed them.
	forms weak.Pointer[forms]
}

// forms are a schema as the library holds it.
type forms struct {
	parsed, strict *avro.Schema // strict has no implied defaults
}

// reparsing guards the forms of all schemas, so that only one at a time is rebuilt.
var reparsing sync.Mutex

var errLongName = fmt.Errorf("a name or a namespace has more than %d bytes", nameMax)

// Parse parses a schema, which may use the named types of its sources.
func Parse(text string, sources []format.Source) (format.Schema, error) {
	text, document, err := format.CompactJSON(text)
	if err != nil {
		return nil, err
	} else if hasLongName(document) {
		return nil, errLongName
	}
	for _, source := range sources { // an import also stores texts that are beyond the limits
		if _, document, err = format.CompactJSON(source.Text); err == nil && hasLongName(document) {
			err = errLongName
		}
		if err != nil {
			return nil, fmt.Errorf("the reference %s: %w", source.Name, err)
		}
	}
	var flaw *format.Flaw
	for degree := range laxNames + 1 {
		s, _, err := build(text, sources, degree)
		if err == nil {
			if degree == laxNames {
				flaw.IsGrave = true
			}
			s.flaw, s.meaning = flaw, sync.OnceValue(s.digest)
			return s, nil
		} else if degree < laxNames {
			flaw = &format.Flaw{Reason: err}
		}
	}
	return nil, flaw.Reason
}

func build(text string, sources []format.Source, d degree) (s *schema, f *forms, err error) {
	f = &forms{}
	s = &schema{text: text, sources: sources, degree: d, forms: weak.Make(f)}
	t := &tolerance{degree: d, namespaces: map[string]bool{}}
	if d > common {
		t.named, _ = readTypes(text, sources)
	}
	names := avro.WithLaxNames(t.checkName)
	if f.parsed, err = parse(t, text, sources); err != nil {
		return nil, nil, errors.New(format.Shorten(strings.TrimPrefix(err.Error(), "avro: ")))
	}
	root, b := f.parsed.Root(), builder{named: map[string]*node{}}
	if s.root, err = b.build(root, ""); err != nil {
		return nil, nil, err
	}
	s.nodes = b.nodes
	// The canonical form drops defaults and documentation, so it cannot test equality. A schema that
	// is rebuilt from its tree keeps them, and has one spelling for each name and type.
	rebuilt, err := root.Schema(names)
	if err != nil {
		rebuilt = f.parsed
	}
	s.identity = rebuilt.String()
	if value, _, wrong := format.DecodeJSON([]byte(s.identity)); wrong == nil {
		s.identity = format.SortedJSON(value)
	}
	f.strict = f.parsed
	if len(b.nullables) > 0 {
		// The library uses null as the default of a union that begins with it. Consumers in other
		// languages do not, so compatibility is checked with null at the end.
		for _, union := range b.nullables {
			slices.Reverse(union)
		}
		f.strict, err = root.Schema(names)
		return s, f, err
	}
	return s, f, nil
}

func parse(t *tolerance, text string, sources []format.Source) (*avro.Schema, error) {
	names := avro.WithLaxNames(t.checkName)
	if len(sources) == 0 {
		return avro.Parse(t.mend(text), names)
	}
	var cache avro.SchemaCache
	for _, source := range sources {
		if _, err := cache.Parse(t.mend(source.Text), names); err != nil {
			return nil, fmt.Errorf("the reference %s: %w", source.Name, err)
		}
	}
	return cache.Parse(t.mend(text), names)
}

func (s *schema) Text() string     { return s.text }
func (s *schema) Identity() string { return s.identity }

func (s *schema) Flaw() *format.Flaw      { return s.flaw }
func (s *schema) Meaning() format.Meaning { return s.meaning() }

func (s *schema) Size() int {
	size := len(s.text) + 2*len(s.identity) + 96*s.nodes + 1<<10
	for _, source := range s.sources {
		size += len(source.Text)
	}
	return size
}

func (s *schema) loadForms() (f *forms, err error) {
	reparsing.Lock()
	defer reparsing.Unlock()
	if f = s.forms.Value(); f == nil {
		_, f, err = build(s.text, s.sources, s.degree)
		s.forms = weak.Make(f)
	}
	return f, err
}

func (s *schema) Reads(writer format.Schema) []string {
	reading, err := s.loadForms()
	writing, other := writer.(*schema).loadForms()
	if err = errors.Join(err, other); err == nil {
		err = avro.CheckCompatibility(writing.parsed, reading.strict)
	}
	wrong, is := errors.AsType[*avro.CompatibilityError](err)
	switch {
	case err == nil:
		return nil
	case !is:
		return []string{format.Shorten(err.Error())}
	case wrong.WriterType == "":
		return []string{format.Shorten(wrong.Path + ": " + wrong.Detail)}
	}
	return []string{format.Shorten(fmt.Sprintf("%s: %s (reader %s, writer %s)", wrong.Path, wrong.Detail, wrong.ReaderType, wrong.WriterType))}
}

// nameMax bounds a name and a namespace, which each full name below it repeats.
const nameMax = 512

func hasLongName(value any) bool {
	switch v := value.(type) {
	case []any:
		return slices.ContainsFunc(v, hasLongName)
	case map[string]any:
		name, _ := v["name"].(string)
		namespace, _ := v["namespace"].(string)
		return len(name) > nameMax || len(namespace) > nameMax || hasLongName([]any{v["type"], v["fields"], v["items"], v["values"]})
	}
	return false
}
