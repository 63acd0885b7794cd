// Package definitions implements RabbitMQ's JSON format for users, vhosts, policies and topology.
// It parses and renders individual objects for the HTTP API, imports and exports definitions files,
// and removes the contents of deleted vhosts.
package definitions

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"mime"
	"net/http"
	"slices"

	"github.com/polylog-broker/polylog/gateway/links"
	"github.com/polylog-broker/polylog/gateway/migration/importapi"
	"github.com/polylog-broker/polylog/gateway/web/api"
	"github.com/polylog-broker/polylog/gateway/web/httpcall"
	"github.com/polylog-broker/polylog/viewlayer/access"
	"github.com/polylog-broker/polylog/viewlayer/exchange"
	"github.com/polylog-broker/polylog/viewlayer/policy"
	"github.com/polylog-broker/polylog/viewlayer/schema"
)

const (
	FileMax     = 32 << 20
	warningsMax = 200
)

type object = map[string]any

// step applies one entry of a definitions file.
type step struct {
	place string
	apply func() error
}

type named struct{ vhost, name string }

// importing holds the state of an import. The whole file is checked before any of it is applied.
type importing struct {
	*api.Call
	warnings []string
	omitted  int // warnings beyond warningsMax

	leaves        func(error) bool // reports whether an error only skips its entry; if nil, every error fails the file
	left          []importapi.Left
	leftExchanges map[named]bool

	screen  Screen
	created map[string]int // the objects that do not exist yet, by section

	// These fields hold the objects that the file defines.
	users     map[string]bool
	vhosts    map[string]access.Vhost
	exchanges map[named]exchange.Declaration
	queues    map[named]bool // false for a queue that is skipped, together with its bindings
	topics    map[named]bool // also those of pairings
	links     []policy.Parameter

	queueSettings map[named]topicEntry
	pausedLinks   map[[3]string]bool            // by vhost, component and name
	schemas       map[versionName]schema.Schema // each also by its ID, with the empty subject
	accessChanges []func(*access.Table) error

	// These fields are keyed by vhost.
	inFile               map[string][]policy.Policy
	previews             map[string]*policy.Set
	newQueues, queuesMax map[string]int64

	// These hold what exists or is in the file, and are filled when they are first needed.
	policyNames map[policyKind]map[string]bool
	bindings    map[named]map[string]bool // by source

	hasDeliveryLimit bool // a policy or a quorum queue sets a delivery limit
	defaultLimits    int  // number of quorum queues that get the default delivery limit
}

// section is one of the lists in a definitions file.
type section struct {
	name string
	// read checks an entry, and returns the step that applies it, or nil if the entry is skipped.
	read     func(im *importing, f *api.Fields) (apply func() error, err error)
	inVhost  bool // the section also applies to an import into one vhost
	parallel bool // the section's entries may be applied concurrently
	// finish, if set, is called when the section's entries have been applied.
	finish func(im *importing) error
}

// sections are read and applied in this order.
var sections = []section{
	{name: "vhosts", read: (*importing).readVhost},
	{name: "users", read: (*importing).readUser},
	{name: scramSection, read: (*importing).readSCRAM},
	{name: "topic_permissions", read: (*importing).readTopicPermission}, // lists that restrict come before those that allow
	{name: topicPermissionsSection, read: (*importing).readOwnTopicPermission},
	{name: revocationsSection, read: (*importing).readRevocation},
	{name: mqttSection, read: (*importing).readMQTTRules},
	{name: aclSection, read: (*importing).readACLs},
	{name: permissionsSection, read: (*importing).readPermission},
	{name: "permissions", read: (*importing).readPermission},
	{name: "policies", read: (*importing).readPolicy, inVhost: true},
	{name: "parameters", read: (*importing).readParameter, inVhost: true, finish: (*importing).applyPolicies},
	{name: "global_parameters", read: (*importing).readGlobalParameter},
	{name: pausedLinksSection, read: (*importing).readPausedLink, inVhost: true},
	{name: quotasSection, read: (*importing).readQuota},
	{name: brokerSettingsSection, read: (*importing).readBrokerSetting},
	{name: groupsSection, read: (*importing).readGroup, inVhost: true, parallel: true},
	{name: schemasSection, read: (*importing).readSchema, inVhost: true},
	{name: subjectsSection, read: (*importing).readSubject, inVhost: true},
	{name: queueSettingsSection, read: (*importing).readQueueSettings, inVhost: true},
	{name: "exchanges", read: (*importing).readExchange, inVhost: true, parallel: true},
	{name: "queues", read: (*importing).readQueue, inVhost: true, parallel: true, finish: (*importing).setQueueLimits},
	{name: pairingsSection, read: (*importing).readPairing, inVhost: true},
	{name: topicsSection, read: (*importing).readTopic, inVhost: true, parallel: true},
	{name: topicBindingsSection, read: (*importing).readBinding, inVhost: true, parallel: true},
	{name: "bindings", read: (*importing).readBinding, inVhost: true, parallel: true, finish: (*importing).startLinks},
}

// preamble lists the keys with which RabbitMQ describes a file, or the file's vhost.
var preamble = []string{
	"rabbit_version", "rabbitmq_version", "product_name", "product_version", "rabbitmq_definition_format",
	"original_cluster_name", "original_vhost_name", "explanation", "description", "metadata", "limits",
	leftOutSection, warningsSection,
}

// Import applies the file in a request's body.
func Import(c *api.Call, runner *links.Runner) (any, error) {
	file, err := definitionsFile(c)
	if err != nil {
		return nil, err
	}
	leaves, known := leavers[c.Query.Get("leave")]
	if !known {
		return nil, api.BadRequest("leave must be unserved or any")
	}
	if how := c.Query.Get("links"); how != "" && how != "paused" {
		return nil, api.BadRequest("the parameter 'links' must be 'paused' or omitted")
	}
	var effects []api.Effect
	loaded, err := load(c, file, leaves, func(im *importing) (goOn bool, err error) {
		if c.IsGuarded() {
			effects, err = im.confirm(runner)
		}
		return !c.Parameters.IsDryRun(), err
	})
	if errors.Is(err, ErrUnfinished) { // whatever the cause, the file itself is valid
		return nil, httpcall.Refuse(http.StatusServiceUnavailable, "%v", err)
	}
	if err != nil || loaded.Warnings == nil && loaded.Left == nil && loaded.Counts == nil && effects == nil {
		return api.NoContent, err
	}
	return struct {
		importapi.Loaded
		Effects []api.Effect `json:"effects,omitzero"`
	}{loaded, effects}, nil
}

// ErrUnfinished means that a valid definitions file could not be applied completely.
var ErrUnfinished = errors.New("the import was not finished, and can be repeated")

// Load imports a definitions file, like the HTTP route. It logs the author and the warnings.
func Load(ctx context.Context, b *api.Broker, author string, text []byte) error {
	file, err := api.ParseFields(text)
	if err != nil {
		return err
	}
	if err := b.Store.CatchUp(ctx); err != nil {
		return fmt.Errorf("%w: %w", ErrUnfinished, err)
	}
	return second(load(&api.Call{Broker: b, Ctx: ctx, Caller: httpcall.Caller{Identity: access.Identity{Name: author}}}, file, nil, nil))
}

// load checks a file and then applies it, unless checked stops it. It skips a topology entry if
// leaves accepts its error. Both functions may be nil.
func load(c *api.Call, file *api.Fields, leaves func(error) bool, checked func(*importing) (goOn bool, err error)) (none importapi.Loaded, err error) {
	im := &importing{
		leaves: leaves, leftExchanges: map[named]bool{},
		Call: c, users: map[string]bool{}, vhosts: map[string]access.Vhost{},
		exchanges: map[named]exchange.Declaration{}, queues: map[named]bool{}, topics: map[named]bool{},
		queueSettings: map[named]topicEntry{}, pausedLinks: map[[3]string]bool{}, schemas: map[versionName]schema.Schema{},
		inFile: map[string][]policy.Policy{}, previews: map[string]*policy.Set{},
		newQueues: map[string]int64{}, queuesMax: map[string]int64{},
		created: map[string]int{}, policyNames: map[policyKind]map[string]bool{}, bindings: map[named]map[string]bool{},
	}
	im.screen.Warn = im.warn
	im.screen.Release, _ = file.Values["rabbit_version"].(string)
	steps, err := im.check(file)
	if err != nil {
		return none, err
	}
	loaded := importapi.Loaded{Left: im.left}
	if im.wantsCounts() {
		loaded.Counts = &importapi.Counts{Created: im.created, Warnings: len(im.warnings) + im.omitted}
	}
	if im.omitted > 0 {
		im.warnings = append(im.warnings, fmt.Sprintf("%d further warnings are left out", im.omitted))
	}
	loaded.Warnings = im.warnings
	if checked != nil {
		if goOn, err := checked(im); !goOn || err != nil {
			return loaded, err
		}
	}
	if err := im.applyAll(steps); err != nil {
		return none, fmt.Errorf("%w: %w", ErrUnfinished, err)
	}
	c.Log.Infof("%q imported definitions", c.By())
	// Log the warnings too, because most RabbitMQ tools do not show the response.
	for _, w := range im.warnings {
		c.Log.Warnf("definitions: %s", w)
	}
	for _, left := range im.left {
		c.Log.Warnf("definitions: %q was left out: %q", left.Object, left.Reason)
	}
	return loaded, nil
}

// definitionsFile returns the request's body or, for a form, the part named "file".
func definitionsFile(c *api.Call) (*api.Fields, error) {
	if kind, _, _ := mime.ParseMediaType(c.Request.Header.Get("Content-Type")); kind != "multipart/form-data" {
		return c.Fields()
	}
	var file []byte
	err := httpcall.EachPart(c.Request, c.Body, func(name string, value []byte) {
		if name == "file" && file == nil {
			file = value
		}
	})
	switch {
	case file == nil:
		return nil, api.BadRequest("the form has no part named file: %v", cmp.Or(err, io.EOF))
	case err != nil:
		return nil, api.BadRequest("reading the form: %v", err)
	}
	return c.DecodeFields(file)
}

var errNoDefinitions = api.BadRequest("this is no definitions file: it has none of the lists users, vhosts, queues, exchanges and so on")

// check reads the whole file, and returns the steps of each section.
func (im *importing) check(file *api.Fields) (steps [][]step, err error) {
	steps = make([][]step, len(sections))
	found := false
	if im.Vhost != "" { // the export of one vhost has its limits at the top level
		apply, err := im.withLimits(LimitsOfVhost(im.Vhost), file, nil, nil)
		if err != nil {
			return nil, api.BadRequest("limits: %v", err)
		} else if apply != nil {
			steps[0] = append(steps[0], step{"limits", apply})
		}
	}
	for i, s := range sections {
		entries, isList := file.Values[s.name].([]any)
		found = found || isList
		switch {
		case !isList && file.Has(s.name):
			return nil, api.BadRequest("%s: must be a list", s.name)
		case !s.inVhost && im.Vhost != "" && len(entries) > 0:
			im.warn("%s were NOT applied: an import into one vhost takes only its topology, policies and parameters", s.name)
			continue
		}
		for j, entry := range entries {
			place := fmt.Sprintf("%s[%d]", s.name, j)
			values, isObject := entry.(object)
			if !isObject {
				return nil, api.BadRequest("%s: must be an object", place)
			}
			if !im.screen.Keep(s.name, values) {
				continue
			}
			apply, err := s.read(im, &api.Fields{Values: values})
			if err != nil && im.leave(s.name, &api.Fields{Values: values}, err) {
				continue
			}
			if err != nil {
				return nil, api.BadRequest("%s: %v", place, err)
			}
			if apply != nil {
				steps[i] = append(steps[i], step{place, apply})
			}
		}
	}
	if !found {
		return nil, errNoDefinitions
	}
	for _, key := range slices.Sorted(maps.Keys(file.Values)) {
		isSection := slices.ContainsFunc(sections, func(s section) bool { return s.name == key })
		if !isSection && !slices.Contains(preamble, key) {
			im.warn("the unknown key %.100q was ignored", key)
		}
	}
	im.warnOfDeliveryLimits(file)
	for _, vhost := range slices.Sorted(maps.Keys(im.inFile)) {
		im.warnOfUpstreams(vhost)
	}
	return steps, im.checkQueueLimits()
}

func (im *importing) applyAll(steps [][]step) error {
	apply := func(s step) error { return api.At(s.place, s.apply()) }
	for i, s := range sections {
		width := 1
		if s.parallel {
			width = 16 * api.Workers
		}
		for some := range slices.Chunk(steps[i], width) {
			if err := api.InParallel(some, apply); err != nil {
				return err
			}
		}
		if s.finish != nil {
			if err := s.finish(im); err != nil {
				return err
			}
		}
	}
	return nil
}

// wantsCounts reports whether the caller has asked for counts. RabbitMQ's tools expect no body.
func (im *importing) wantsCounts() bool { return im.Query.Get("counts") == "true" }

func (im *importing) countIf(isNew bool, section string) {
	if isNew {
		im.created[section]++
	}
}

func (im *importing) warn(format string, args ...any) {
	if len(im.warnings) >= warningsMax {
		im.omitted++
	} else if warning := fmt.Sprintf(format, args...); !slices.Contains(im.warnings, warning) {
		im.warnings = append(im.warnings, warning)
	}
}

// vhostOf returns the vhost of an entry, which must exist or be in the file.
func (im *importing) vhostOf(f *api.Fields) string {
	if im.Vhost != "" {
		return im.Vhost
	}
	if !f.Has("vhost") {
		f.Refuse("vhost", "is missing; the definitions of one vhost are imported into a named vhost")
	}
	name := f.Text("vhost")
	if _, exists := im.findVhost(name); !exists {
		f.Refuse("vhost", fmt.Sprintf("is %.255q, which neither exists nor is in the file", name))
	}
	return name
}

// findVhost returns a vhost as it will be after the import.
func (im *importing) findVhost(name string) (v access.Vhost, exists bool) {
	if v, inFile := im.vhosts[name]; inFile {
		return v, true
	}
	return im.Table.Vhost(name)
}

// userOf returns the user of a grant, who must exist or be in the file. Anonymous clients and
// tokens need no user.
func (im *importing) userOf(f *api.Fields) (u access.User) {
	name := f.Required("user")
	u, exists := im.Table.User(name)
	u.Name = name
	if !exists && !im.users[name] && !isNoUser(name) {
		f.Refuse("user", fmt.Sprintf("is %.255q, who neither exists nor is in the file", name))
	}
	return u
}
