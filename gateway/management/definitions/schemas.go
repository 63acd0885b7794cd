package definitions

import (
	"cmp"
	"encoding/json"
	"fmt"
	"slices"

	"github.com/polylog-broker/polylog/gateway/web/api"
	"github.com/polylog-broker/polylog/viewlayer/schema"
)

// RabbitMQ ignores these lists. The subjects come last, because a mode can forbid new versions.
const (
	schemasSection  = "polylog_schemas"  // each version, after those that it refers to
	subjectsSection = "polylog_subjects" // the settings of subjects; the empty one is the registry
)

// schemaEntry has the fields of the schema registry's API.
type schemaEntry struct {
	Subject    string             `json:"subject"`
	Version    int                `json:"version"`
	ID         int                `json:"id"`
	GUID       string             `json:"guid"`
	Type       schema.Type        `json:"schemaType"`
	References []schema.Reference `json:"references"`
	Schema     string             `json:"schema"`
	Deleted    bool               `json:"deleted"`
	Former     bool               `json:"former"` // a later entry has the version's current ID
	// These are JSON texts. As objects they would not keep their bytes, which are compared.
	Metadata string `json:"metadata"`
	RuleSet  string `json:"ruleSet"`
}

type versionName struct {
	vhost, subject string
	number         int
}

func exportSchemas(c *api.Call, vhost string, sections map[string][]object) (err error) {
	registry, seen := c.Schemas.In(vhost), map[schema.Version]bool{}
	var add func(schema.Version)
	add = func(x schema.Version) {
		s, unreadable := registry.Schema(x.ID)
		if err = cmp.Or(err, unreadable); err != nil || seen[x] {
			return
		}
		seen[x] = true
		for _, r := range s.References {
			if other, missing := registry.Version(r.Subject, r.Version, true); missing == nil {
				add(other)
			}
		}
		for _, id := range registry.FormerIDs(x) {
			if former, missing := registry.Schema(id); missing == nil {
				sections[schemasSection] = append(sections[schemasSection], schemaObject(vhost, x, former))
			}
		}
		sections[schemasSection] = append(sections[schemasSection], schemaObject(vhost, x, s))
	}
	for _, x := range registry.All("", true) {
		add(x)
	}
	subjects := registry.Configured()
	if registry.HighestID() > 0 && !slices.Contains(subjects, "") {
		subjects = slices.Insert(subjects, 0, "")
	}
	for _, subject := range slices.Backward(subjects) { // the registry's mode also binds the subjects
		o := object{"vhost": vhost, "subject": subject, "mode": registry.OwnMode(subject)}
		if s, exists := registry.Settings(subject); exists {
			o["settings"] = s
		}
		if subject == "" { // records may still contain the IDs of deleted schemas
			o["highest_id"] = registry.HighestID()
		}
		sections[subjectsSection] = append(sections[subjectsSection], o)
	}
	return err
}

func schemaObject(vhost string, x schema.Version, s *schema.Schema) object {
	o := object{"vhost": vhost, "subject": x.Subject, "version": x.Number, "id": s.ID, "guid": s.GUID, "schemaType": s.Type, "schema": s.Text}
	for name, text := range map[string]json.RawMessage{"metadata": s.Metadata, "ruleSet": s.RuleSet} {
		if text != nil {
			o[name] = string(text)
		}
	}
	if s.References != nil {
		o["references"] = s.References
	}
	if x.Deleted {
		o["deleted"] = true
	}
	if s.ID != x.ID {
		o["former"] = true
	}
	return o
}

func (im *importing) readSchema(f *api.Fields) (func() error, error) {
	var e schemaEntry
	vhost := im.vhostOf(f)
	f.DecodeAll(&e)
	if e.Version <= 0 {
		f.Refuse("version", "must be a positive number")
	}
	s := schema.Schema{ID: e.ID, GUID: e.GUID, Type: e.Type, Text: e.Schema, References: e.References}
	for text, into := range map[*string]*json.RawMessage{&e.Metadata: &s.Metadata, &e.RuleSet: &s.RuleSet} {
		if *text != "" {
			*into = json.RawMessage(*text)
		}
	}
	if f.Err != nil {
		return nil, f.Err
	}
	registry, x := im.Schemas.In(vhost), schema.Version{Subject: e.Subject, Number: e.Version, Deleted: e.Deleted}
	if old, err := registry.Version(x.Subject, x.Number, true); err == nil {
		x.Deleted = old.Deleted // the existing version is not changed
	}
	name, id := versionName{vhost, x.Subject, x.Number}, versionName{vhost: vhost, number: e.ID}
	if _, isRepeated := im.schemas[name]; isRepeated {
		return nil, fmt.Errorf("the file has version %d of the subject %.255q twice", x.Number, x.Subject)
	}
	if other, isTaken := im.schemas[id]; isTaken && other.Text != s.Text {
		return nil, fmt.Errorf("the file gives the id %d to two schemas", e.ID)
	}
	isNew, err := registry.Foresee(im.Ctx, x, s, im.referenced(vhost, s, map[versionName]bool{}))
	im.schemas[id] = s
	if !e.Former {
		im.schemas[name] = s
	}
	im.countIf(isNew && err == nil, "schemas")
	if !isNew {
		return nil, err
	}
	return func() error { return second(registry.Import(im.Ctx, x, s)) }, err
}

// referenced returns the file's versions that a schema refers to, directly or indirectly.
func (im *importing) referenced(vhost string, s schema.Schema, seen map[versionName]bool) (all []schema.Assumed) {
	for _, r := range s.References {
		name := versionName{vhost, r.Subject, r.Version}
		if other, inFile := im.schemas[name]; inFile && !seen[name] {
			seen[name] = true
			all = append(append(all, im.referenced(vhost, other, seen)...), schema.Assumed{Subject: r.Subject, Version: r.Version, Schema: other})
		}
	}
	return all
}

func (im *importing) readSubject(f *api.Fields) (func() error, error) {
	var e struct {
		Subject   string           `json:"subject"`
		Settings  *schema.Settings `json:"settings"`
		Mode      schema.Mode      `json:"mode"`
		HighestID int              `json:"highest_id"`
	}
	registry := im.Schemas.In(im.vhostOf(f))
	f.DecodeAll(&e)
	return func() (err error) {
		if e.HighestID > registry.HighestID() {
			err = registry.ReserveIDs(im.Ctx, e.HighestID)
		}
		// A mode that is set already may forbid the change, so existing settings stay.
		if _, exists := registry.Settings(e.Subject); err == nil && e.Settings != nil && !exists {
			err = registry.Configure(im.Ctx, e.Subject, *e.Settings)
		}
		if err == nil && e.Mode != "" && registry.OwnMode(e.Subject) == "" {
			err = registry.SetMode(im.Ctx, e.Subject, e.Mode, true)
		}
		return err
	}, cmp.Or(f.Err, schema.CheckSettings(e.Subject, e.Settings, e.Mode))
}
