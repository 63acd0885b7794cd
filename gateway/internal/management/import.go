package management

import (
	"fmt"
	"maps"
	"mime"
	"net/http"
	"slices"
	"strings"

	"github.com/polylog-broker/polylog/gateway/internal/httpcall"
	"github.com/polylog-broker/polylog/viewlayer/access"
	"github.com/polylog-broker/polylog/viewlayer/exchange"
)

const (
	// DefinitionsMax bounds the bytes of a definitions file.
	DefinitionsMax = 32 << 20
	warningsMax    = 200
)

// step applies one entry of a definitions file.
type step struct {
	place string
	apply func() error
}

// named is a queue or exchange in its vhost.
type named struct{ vhost, name string }

// importing is a definitions file that is checked before any of it is applied.
type importing struct {
	*call
	warnings []string
	omitted  int // warnings beyond warningsMax

	// These hold what the file defines.
	users, vhosts map[string]bool
	exchanges     map[named]exchange.Declaration
	queues        map[named]bool // false: it is passed over, and so are its bindings
}

// section is a list of a definitions file.
type section struct {
	name string
	// read checks an entry, and returns what applies it. That is nil if the entry is passed over.
	read     func(im *importing, f *fields) (apply func() error, err error)
	inVhost  bool // the section is also read by the import into one vhost
	parallel bool // its entries may be applied at the same time
}

// sections are read and applied in this order.
var sections = []section{
	{name: "vhosts", read: (*importing).readVhost},
	{name: "users", read: (*importing).readUser},
	{name: "topic_permissions", read: (*importing).readTopicPermission}, // they only restrict, so they come first
	{name: "permissions", read: (*importing).readPermission},
	{name: "policies", read: (*importing).readPolicy, inVhost: true},
	{name: "parameters", read: (*importing).readParameter, inVhost: true},
	{name: "global_parameters", read: (*importing).readGlobalParameter},
	{name: "exchanges", read: (*importing).readExchange, inVhost: true, parallel: true},
	{name: "queues", read: (*importing).readQueue, inVhost: true, parallel: true},
	{name: "bindings", read: (*importing).readBinding, inVhost: true, parallel: true},
}

// preamble are the keys with which RabbitMQ describes a file, or the vhost that it came from.
var preamble = []string{
	"rabbit_version", "rabbitmq_version", "product_name", "product_version", "rabbitmq_definition_format",
	"original_cluster_name", "original_vhost_name", "explanation", "description", "metadata", "limits",
}

func (c *call) importDefinitions() (any, error) {
	file, err := c.definitionsFile()
	if err != nil {
		return nil, err
	}
	im := &importing{
		call: c, users: map[string]bool{}, vhosts: map[string]bool{},
		exchanges: map[named]exchange.Declaration{}, queues: map[named]bool{},
	}
	steps, err := im.check(file)
	if err != nil {
		return nil, err
	}
	if c.query.Get("dry_run") != "true" {
		if err := applyAll(steps); err != nil {
			return nil, httpcall.Refuse(http.StatusServiceUnavailable, "the import stopped halfway, and can be repeated: %v", err)
		}
		c.log.Infof("%q imported definitions, with %d warnings", c.by(), len(im.warnings)+im.omitted)
	}
	if im.omitted > 0 {
		im.warnings = append(im.warnings, fmt.Sprintf("%d further warnings are left out", im.omitted))
	}
	if im.warnings == nil {
		return noContent, nil
	}
	// Most of RabbitMQ's tools do not show the answer.
	for _, w := range im.warnings {
		c.log.Warnf("definitions: %s", w)
	}
	return object{"warnings": im.warnings}, nil
}

// definitionsFile returns the body, or the part named file of a form.
func (c *call) definitionsFile() (*fields, error) {
	if kind, _, _ := mime.ParseMediaType(c.request.Header.Get("Content-Type")); kind != "multipart/form-data" {
		return c.body()
	}
	form, err := c.request.MultipartReader()
	for err == nil {
		part, failure := form.NextPart()
		if err = failure; err == nil && part.FormName() == "file" {
			text, err := c.read(part)
			if err != nil {
				return nil, err
			}
			return parseFields(text)
		}
	}
	return nil, badRequest("the form has no part named file: %v", err)
}

// check reads the whole file, and returns the steps of each section.
func (im *importing) check(file *fields) (steps [][]step, err error) {
	steps = make([][]step, len(sections))
	found := false
	for i, s := range sections {
		entries, isList := file.values[s.name].([]any)
		found = found || isList
		switch {
		case !isList && file.has(s.name):
			return nil, badRequest("%s: must be a list", s.name)
		case !s.inVhost && im.vhost != "" && len(entries) > 0:
			im.warn("%s were NOT applied: an import into one vhost takes only its topology", s.name)
			continue
		}
		for j, entry := range entries {
			place := fmt.Sprintf("%s[%d]", s.name, j)
			values, isObject := entry.(object)
			if !isObject {
				return nil, badRequest("%s: must be an object", place)
			}
			apply, err := s.read(im, &fields{values: values})
			if err != nil {
				return nil, badRequest("%s: %v", place, err)
			}
			if apply != nil {
				steps[i] = append(steps[i], step{place, apply})
			}
		}
	}
	if !found {
		return nil, badRequest("this is no definitions file: it has none of the lists users, vhosts, queues, exchanges and so on")
	}
	for _, key := range slices.Sorted(maps.Keys(file.values)) {
		if !slices.Contains(preamble, key) && !slices.ContainsFunc(sections, func(s section) bool { return s.name == key }) {
			im.warn("the unknown key %.100q was ignored", key)
		}
	}
	return steps, nil
}

func applyAll(steps [][]step) error {
	apply := func(s step) error { return at(s.place, s.apply()) }
	for i, s := range sections {
		width := 1
		if s.parallel {
			width = 16 * workers
		}
		for some := range slices.Chunk(steps[i], width) {
			if err := inParallel(some, apply); err != nil {
				return err
			}
		}
	}
	return nil
}

func (im *importing) warn(format string, args ...any) {
	if len(im.warnings) < warningsMax {
		im.warnings = append(im.warnings, fmt.Sprintf(format, args...))
	} else {
		im.omitted++
	}
}

// vhostOf returns the vhost of an entry, which must exist or be in the file.
func (im *importing) vhostOf(f *fields) string {
	if im.vhost != "" {
		return im.vhost
	}
	if !f.has("vhost") {
		f.refuse("vhost", "is missing; the definitions of one vhost are imported into a named vhost")
	}
	name := f.text("vhost")
	if _, exists := im.table.Vhost(name); !exists && !im.vhosts[name] {
		f.refuse("vhost", fmt.Sprintf("is %.255q, which neither exists nor is in the file", name))
	}
	return name
}

// userOf returns the user of a grant, who must exist or be in the file.
func (im *importing) userOf(f *fields) (u access.User) {
	name := f.required("user")
	u, exists := im.table.User(name)
	if u.Name = name; !exists && !im.users[name] {
		f.refuse("user", fmt.Sprintf("is %.255q, who neither exists nor is in the file", name))
	}
	return u
}

func keysOf(o object) string { return strings.Join(slices.Sorted(maps.Keys(o)), ", ") }
