package confluent

import (
	"encoding/json"
	"iter"
	"net/http"
	"slices"
	"strconv"

	"github.com/polylog-broker/polylog/gateway/web/httpcall"
	"github.com/polylog-broker/polylog/viewlayer/schema"
)

// Document is a schema in a request or a response, with its version if it has one.
type Document struct {
	Subject    string             `json:"subject,omitempty"`
	Version    int                `json:"version,omitempty"`
	ID         int                `json:"id,omitempty"`
	GUID       string             `json:"guid,omitempty"`
	Type       schema.Type        `json:"schemaType,omitempty"` // empty for Avro
	References []schema.Reference `json:"references,omitempty"`
	Metadata   json.RawMessage    `json:"metadata,omitempty"`
	RuleSet    json.RawMessage    `json:"ruleSet,omitempty"`
	Schema     string             `json:"schema"`
	Deleted    bool               `json:"deleted,omitempty"`
	MaxID      int                `json:"maxId,omitempty"` // the registry's highest id
}

func (d *Document) schema() schema.Schema {
	return schema.Schema{ID: d.ID, GUID: d.GUID, Type: d.Type, Text: d.Schema, References: d.References, Metadata: d.Metadata, RuleSet: d.RuleSet}
}

// readDocument decodes the body. The caller must be able to read all that the schema refers to.
func (c *call) readDocument() (d Document, err error) {
	if err := c.decode(&d); err != nil {
		return d, err
	}
	if d.Schema == "" {
		return d, schema.Refuse(schema.InvalidSchema, "the body has no schema")
	}
	return d, c.allowReferences(&d)
}

func (c *call) allowReferences(d *Document) error {
	for _, r := range d.References {
		if err := c.allow(describe, r.Subject); err != nil {
			return err
		}
	}
	return nil
}

// document returns a schema in the format that the request asks for.
func (c *call) document(s *schema.Schema) (d Document, err error) {
	d = Document{GUID: s.GUID, References: s.References, Metadata: s.Metadata, RuleSet: s.RuleSet, Schema: s.Text}
	if s.Type != schema.Avro {
		d.Type = s.Type
	}
	if c.query.Get("format") == "serialized" {
		d.Schema, err = c.registry.Serialized(c.ctx, s)
	}
	return d, err
}

func (c *call) versionDocument(x schema.Version) (Document, error) {
	s, err := c.registry.Schema(x.ID)
	if err != nil {
		return Document{}, err
	}
	d, err := c.document(s)
	d.Subject, d.Version, d.ID, d.Deleted = x.Subject, x.Number, x.ID, x.Deleted
	return d, err
}

// findSchema returns the schema of the path, if the caller may read one of its subjects.
func (c *call) findSchema() (s *schema.Schema, err error) {
	find := func() (*schema.Schema, error) { return c.registry.ByGUID(c.path["guid"]) }
	if text, ok := c.path["id"]; ok {
		id, err := strconv.Atoi(text)
		if err != nil {
			return nil, httpcall.Refuse(http.StatusNotFound, "the schema ID must be a number")
		}
		find = func() (*schema.Schema, error) { return c.registry.Schema(id) }
	}
	if s, err = find(); err != nil { // another node may have stored it a moment ago
		if err = c.Store.CatchUp(c.ctx); err == nil {
			s, err = find()
		}
	}
	if err != nil {
		return nil, err
	}
	uses := c.registry.Uses(s.ID, true)
	if len(uses) == 0 || slices.ContainsFunc(uses, func(x schema.Version) bool { return Sees(c.principal, x.Subject) }) {
		return s, nil
	}
	return nil, httpcall.Refuse(http.StatusForbidden, "user %q has no permission to describe any subject of schema %d", c.principal.Name(), s.ID)
}

func showSchema(c *call) (any, error) {
	s, err := c.findSchema()
	if err != nil {
		return nil, err
	}
	d, err := c.document(s)
	if c.flag("fetchMaxId") {
		d.MaxID = c.registry.HighestID()
	}
	return d, err
}

func showSchemaText(c *call) (any, error) {
	s, err := c.findSchema()
	if err != nil {
		return nil, err
	}
	d, err := c.document(s)
	return text(d.Schema), err
}

func listIDsOfSchema(c *call) (any, error) {
	s, err := c.findSchema()
	if err != nil {
		return nil, err
	}
	return []map[string]any{{"context": ".", "id": s.ID}}, nil
}

func listSubjectsOfSchema(c *call) (any, error) {
	s, err := c.findSchema()
	if err != nil {
		return nil, err
	}
	return page(c, subjectsOf(c.visible(c.registry.Uses(s.ID, c.flag("deleted"))))), nil
}

func listVersionsOfSchema(c *call) (any, error) {
	s, err := c.findSchema()
	if err != nil {
		return nil, err
	}
	var all []map[string]any
	for _, x := range c.visible(c.registry.Uses(s.ID, c.flag("deleted"))) {
		all = append(all, map[string]any{"subject": x.Subject, "version": x.Number})
	}
	return page(c, all), nil
}

func listSchemas(c *call) (any, error) {
	all := c.matching()
	if c.flag("latestOnly") {
		all = newest(all)
	}
	return iter.Seq[any](func(yield func(any) bool) {
		for _, x := range page(c, all) {
			if d, err := c.versionDocument(x); err == nil && !yield(d) { // the version may have been deleted meanwhile
				return
			}
		}
	}), nil
}

// newest keeps the last version of each subject.
func newest(all []schema.Version) (last []schema.Version) {
	for i, x := range all {
		if i == len(all)-1 || all[i+1].Subject != x.Subject {
			last = append(last, x)
		}
	}
	return last
}

// Summary is a subject as the CLI and the web UI list it.
type Summary struct {
	Subject  string       `json:"subject"`
	Type     schema.Type  `json:"type"`
	Versions []int        `json:"versions"`
	ID       int          `json:"id"` // id of the newest version
	Level    schema.Level `json:"compatibility"`
}

func summarize(c *call) (any, error) {
	all, numbers := c.matching(), map[string][]int{}
	for _, x := range all {
		numbers[x.Subject] = append(numbers[x.Subject], x.Number)
	}
	list := []Summary{}
	for _, x := range page(c, newest(all)) {
		if s, err := c.registry.Schema(x.ID); err == nil {
			list = append(list, Summary{x.Subject, s.Type, numbers[x.Subject], x.ID, c.registry.Level(x.Subject)})
		}
	}
	return list, nil
}
