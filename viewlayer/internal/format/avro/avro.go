// Package avro serves Avro schemas. The library parses them and judges their compatibility. check.go
// walks a payload without building its values, and show.go turns one into JSON.
package avro

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/twmb/avro"

	"github.com/polylog-broker/polylog/viewlayer/internal/format"
)

type schema struct {
	text, identity string
	parsed, strict *avro.Schema // strict has no implied defaults
	root           *node
	nodes          int
}

// Parse parses a schema, which may use the named types of its sources.
func Parse(text string, sources []format.Source) (format.Schema, error) {
	text, document, err := format.CompactJSON(text)
	if err != nil {
		return nil, err
	} else if hasLongName(document) {
		return nil, fmt.Errorf("a name or a namespace has more than %d bytes", nameMax)
	}
	s := &schema{text: text}
	if s.parsed, err = parse(text, sources); err != nil {
		return nil, errors.New(format.Shorten(strings.TrimPrefix(err.Error(), "avro: ")))
	}
	root, b := s.parsed.Root(), builder{named: map[string]*node{}}
	if s.root, err = b.build(root, ""); err != nil {
		return nil, err
	}
	s.nodes = b.nodes
	// The canonical form drops defaults and documentation, so it is no test of equality. A schema
	// that is rebuilt from its tree keeps them, and has one spelling for each name and type.
	rebuilt, err := root.Schema(avro.WithLaxNames(avro.JavaNaming))
	if err != nil {
		rebuilt = s.parsed
	}
	s.identity = rebuilt.String()
	if value, _, wrong := format.DecodeJSON([]byte(s.identity)); wrong == nil {
		s.identity = format.SortedJSON(value)
	}
	if s.strict = s.parsed; len(b.nullables) > 0 {
		// The library takes null for the default of a union that begins with it. Consumers in other
		// languages do not, so compatibility is judged with null at the end.
		for _, union := range b.nullables {
			slices.Reverse(union)
		}
		s.strict, err = root.Schema(avro.WithLaxNames(avro.JavaNaming))
		return s, err
	}
	return s, nil
}

func parse(text string, sources []format.Source) (*avro.Schema, error) {
	names := avro.WithLaxNames(avro.JavaNaming)
	if len(sources) == 0 {
		return avro.Parse(text, names)
	}
	var cache avro.SchemaCache
	for _, source := range sources {
		if _, err := cache.Parse(source.Text, names); err != nil {
			return nil, fmt.Errorf("the reference %s: %w", source.Name, err)
		}
	}
	return cache.Parse(text, names)
}

func (s *schema) Text() string     { return s.text }
func (s *schema) Identity() string { return s.identity }
func (s *schema) Size() int        { return 8*len(s.identity) + s.nodes<<10 }

func (s *schema) Reads(writer format.Schema) []string {
	err := avro.CheckCompatibility(writer.(*schema).parsed, s.strict)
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
