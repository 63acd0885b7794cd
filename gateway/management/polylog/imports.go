package polylog

import (
	"cmp"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"

	"github.com/polylog-broker/polylog/gateway/migration/importapi"
	"github.com/polylog-broker/polylog/gateway/migration/importstate"
	"github.com/polylog-broker/polylog/gateway/web/api"
	"github.com/polylog-broker/polylog/gateway/web/httpcall"
	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/viewlayer/access"
	"github.com/polylog-broker/polylog/viewlayer/publish"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// importRoutes serve `polylog import kafka`, `rabbitmq` and `mosquitto`. They are for
// administrators, because an imported message may name any user as its sender. Each also checks the
// caller's permissions on what it changes.
func importRoutes(with binder) []api.Route {
	return []api.Route{
		{Method: get, Path: "polylog/imports/{vhost}", Tag: admin, Serve: with((*call).listImports)},
		withDryRun(importRoute(with, "topic", despiteDenies((*call).importTopic))),
		importRoute(with, "records", despiteDenies((*call).importRecords)),
		importRoute(with, "offsets", despiteDenies((*call).importOffsets)),
		withDryRun(importRoute(with, "acls", (*call).importACLs)),
		withDryRun(importRoute(with, "messages", (*call).importMessages)),
		importRoute(with, "retained", (*call).importRetained),
		importRoute(with, "finish", despiteDenies((*call).finishImport)),

		{Method: get, Path: "polylog/kafka-access", Tag: admin, Serve: with((*call).showKafkaAccess)},
		{Method: get, Path: "polylog/moves", Tag: admin, Serve: with((*call).listMoves)},
		{Method: del, Path: "polylog/moves/{vhost}", Tag: admin, Serve: with((*call).forgetMoves), Enters: true},
		{Method: get, Path: "polylog/imports/{vhost}/topology", Tag: admin, Serve: with((*call).showTopology), Enters: true},
		{Method: get, Path: "polylog/imports/{vhost}/agreed", Tag: admin, Serve: with((*call).showAgreed), Enters: true},
		importRoute(with, "agreed", (*call).changeAgreed),
		importRoute(with, "report", (*call).saveReport),
	}
}

// importRoute returns a route of the importers. Status 412 means that the caller's view of the
// state is stale, so the caller can reload it and continue.
func importRoute(with binder, name string, serve action) api.Route {
	return api.Route{
		Method: post, Path: "polylog/imports/{vhost}/" + name, Tag: admin, BodyMax: importapi.BodyMax, IsData: true, Long: true, Enters: true,
		Serve: with(func(c *call) (answer any, err error) {
			answer, err = serve(c)
			switch {
			case errors.Is(err, logstore.ErrConflict):
				err = httpcall.Refuse(http.StatusPreconditionFailed, "%v", err)
			case httpcall.IsAny(err, new(*topic.ImportError), new(*topic.FixedPartitionsError), new(*logstore.LimitError)), errors.Is(err, importstate.ErrRefused):
				err = api.BadRequest("%v", err)
			}
			return answer, err
		}),
	}
}

// despiteDenies serves a step of an import from Kafka, ignoring deny ACLs. The import copies ACLs
// from which Kafka exempted its super users, and those ACLs must not stop it halfway.
func despiteDenies(serve action) action {
	return func(c *call) (any, error) {
		c.Principal = c.Principal.DespiteDenies()
		return serve(c)
	}
}

// decodeBody reads the request's JSON into a value of package importapi.
func (c *call) decodeBody(into any) error {
	if err := c.HoldDecoded(c.Body); err != nil {
		return err
	}
	if json.Unmarshal(c.Body, into) != nil {
		return api.BadRequest("the body is not the JSON that this route takes")
	}
	return nil
}

// findImported returns a topic that the caller may write to.
func (c *call) findImported(name string) (*topic.Topic, error) {
	t, err := c.Topics.Find(c.Vhost, name)
	resource := access.TopicNamed(name)
	if err == nil {
		resource = access.Topic(t)
	}
	return t, cmp.Or(c.Principal.Allow(access.Put, resource), err)
}

var importAbilities = importapi.Abilities{KeepsSections: true}

func (c *call) listImports() (any, error) {
	topics, err := c.Topics.List(c.Vhost)
	states := []importapi.State{}
	for _, t := range topics {
		if c.Topics.ImportSource(t) != "" {
			states = append(states, c.importState(t))
		}
	}
	return states, err
}

func (c *call) importState(t *topic.Topic) importapi.State {
	s := importapi.State{Name: t.Name, Source: c.Topics.ImportSource(t), ID: hex.EncodeToString(t.ID[:]), Created: t.Created}
	s.Finished = s.Source != "" && !t.Importing
	for i, sh := range t.Shards {
		live, _ := c.Store.Live(sh) // a deleted topic has none
		first, _, _ := c.Store.Bounds(sh)
		s.Starts = append(s.Starts, first)
		s.Ends, s.Records = append(s.Ends, publish.ImportedEnd(c.Store, t, i)), s.Records+live
	}
	c.addWayBack(&s, t)
	return s
}

// importTopic creates a topic, or takes over an unused one, and closes it to other writers. It
// brings the settings and partitions of a topic that is being imported up to date.
func (c *call) importTopic() (any, error) {
	var requested importapi.Topic
	if err := c.decodeBody(&requested); err != nil {
		return nil, err
	}
	if requested.Source == "" || len(requested.Source) > 1024 || requested.Partitions < 1 || requested.Partitions > topic.PartitionsMax {
		return nil, api.BadRequest("topic '%.255s' needs a source and 1 to %d partitions", requested.Name, topic.PartitionsMax)
	}
	spec := topic.Spec{Namespace: c.Vhost, Name: requested.Name, Partitions: requested.Partitions, AckPolicy: topic.Retain, Durable: true}
	var warnings []string
	for _, name := range slices.Sorted(maps.Keys(requested.Settings)) {
		if value := requested.Settings[name]; name == topic.ConfigAckPolicy && value != topic.Retain.String() {
			warnings = append(warnings, fmt.Sprintf("a setting of topic '%s' is left out: set %s when the import is finished", requested.Name, name))
		} else if err := c.setImported(&spec, name, value); err != nil {
			warnings = append(warnings, fmt.Sprintf("a setting of topic '%s' is left out: %v", requested.Name, err))
		}
	}
	dryRun := c.Parameters.IsDryRun()
	t, err := c.findImported(requested.Name)
	if httpcall.IsAny(err, new(*topic.UnknownError)) {
		err = cmp.Or(topic.CheckAMQPName(spec.Name), c.Principal.AllowCreate(c.Topics, &spec))
		if err != nil || dryRun {
			none := make([]int64, requested.Partitions)
			return importapi.State{Abilities: importAbilities, Name: requested.Name, Starts: none, Ends: none, Warnings: warnings}, err
		}
		t, err = c.Topics.Create(c.Ctx, spec)
	}
	if err == nil {
		resets, reported := onlyHere(t, &requested)
		warnings = append(warnings, reported...)
		t, err = c.adjustImported(t, &spec, &requested, resets, dryRun)
	}
	if err != nil {
		return nil, err
	}
	state := c.importState(t)
	if !state.Finished {
		warnings = append(warnings, c.closedTopicWarnings(t)...)
	}
	state.Abilities, state.Warnings = importAbilities, warnings
	for i := 0; i < len(t.Shards) && t.Importing && t.Compacts(); i++ {
		state.Written = append(state.Written, c.lastWritten(t.Shards[i], state.Starts[i], state.Ends[i]))
	}
	return state, nil
}

// lastWritten returns the time of a batch near a partition's end, whose last offsets may be holes.
// It returns 0 if it can read none.
func (c *call) lastWritten(sh logstore.Shard, start, end int64) int64 {
	for back, from := int64(1), end; from > start; back *= 2 {
		from = max(end-back, start)
		batches, _, err := publish.ReadCommitted(c.Store, sh, from, 1)
		if err != nil {
			break
		}
		if n := len(batches); n > 0 && batches[n-1].Count() > 0 {
			return max(batches[n-1].MaxTimestamp(), 0)
		}
	}
	return 0
}

// onlyHere lists the settings that an unfinished topic has but its source lacks. It resets only
// those that the import requests, because the operator may have set the others here.
func onlyHere(t *topic.Topic, requested *importapi.Topic) (resets []topic.Change, warnings []string) {
	if !t.Importing {
		return nil, nil
	}
	own := t.OwnConfig()
	for _, name := range slices.Sorted(maps.Keys(own)) {
		if _, atSource := requested.Settings[name]; atSource {
			continue
		}
		fate := "it stays until `polylog topic set` resets it"
		if slices.Contains(requested.Reset, name) {
			fate, resets = "the import resets it", append(resets, topic.Change{Op: topic.Reset, Name: name})
		}
		warnings = append(warnings, fmt.Sprintf("topic '%s' has %s=%s here, and not at the source: %s", t.Name, name, own[name], fate))
	}
	return resets, warnings
}

// setImported adds a setting of the source to the spec, unless this broker cannot serve it.
func (c *call) setImported(spec *topic.Spec, name, value string) error {
	if err := c.Topics.CheckBucket(map[string]string{name: strings.ToLower(value)}); err != nil {
		return err
	}
	return spec.Set(name, value)
}

// adjustImported updates an existing topic to match the spec. It does not change a topic whose
// import has finished.
func (c *call) adjustImported(t *topic.Topic, spec *topic.Spec, requested *importapi.Topic, changes []topic.Change, dryRun bool) (_ *topic.Topic, err error) {
	if err := c.Topics.CheckImport(t, requested.Source); err != nil {
		return nil, err
	}
	isNew := c.Topics.ImportSource(t) == ""
	if !isNew && !t.Importing {
		return t, nil
	}
	if len(t.Shards) > spec.Partitions { // keys would map to different partitions than before
		return nil, api.BadRequest("topic '%s' has %d partitions here, and %d at the source", t.Name, len(t.Shards), spec.Partitions)
	}
	for name, value := range spec.Config {
		if t.Config[name] != value {
			changes = append(changes, topic.Change{Op: topic.Set, Name: name, Value: value})
		}
	}
	if requested.IsStream && !t.IsDeclared() {
		changes = append(changes, withoutDefaultRetention(t)...)
	}
	if err := cmp.Or(c.Principal.Allow(access.AlterConfigs, access.Topic(t)), c.Principal.AllowChanges(c.Topics, t, changes)); err != nil || dryRun {
		return t, err
	}
	if err = publish.BeginImport(c.Ctx, c.Topics, t, requested.Source); err == nil && isNew {
		c.LogChange("began to import the topic", t.Name)
	}
	if err == nil {
		err = c.noteSources(t, requested, spec.Config)
	}
	if err == nil && len(changes) > 0 {
		err = c.Topics.Alter(c.Ctx, t, changes)
	}
	if err == nil && len(t.Shards) < spec.Partitions {
		err = c.Topics.Grow(c.Ctx, t, spec.Partitions)
	}
	if err != nil {
		return nil, err
	}
	return c.Topics.Current(t)
}

// withoutDefaultRetention keeps the broker's defaults from deleting the messages of a stream that
// is imported into an ordinary topic. The topic does not get the stream's limits, because it would
// keep them when a policy raises the stream's.
func withoutDefaultRetention(t *topic.Topic) (changes []topic.Change) {
	for _, name := range []string{topic.ConfigRetentionMillis, topic.ConfigRetentionBytes} {
		if _, isOwn := t.OwnConfig()[name]; !isOwn {
			changes = append(changes, topic.Change{Op: topic.Set, Name: name, Value: "-1"})
		}
	}
	return changes
}

// finishImport opens a topic to all writers.
func (c *call) finishImport() (any, error) {
	var requested importapi.Finish
	if err := c.decodeBody(&requested); err != nil {
		return nil, err
	}
	t, err := c.findImported(requested.Name)
	if err == nil {
		err = c.Principal.Allow(access.Alter, access.Topic(t))
	}
	if err != nil {
		return nil, err
	}
	state := c.importState(t)
	switch {
	case state.Source == "":
		return nil, api.BadRequest("topic '%s' is not being imported", t.Name)
	case state.Finished:
		return state, nil
	case requested.Ends != nil && !slices.Equal(requested.Ends, state.Ends):
		return nil, fmt.Errorf("%w: topic '%s' ends at other offsets", logstore.ErrConflict, t.Name)
	}
	for i, end := range state.Ends {
		// Without Ends, the operator is abandoning the import and keeps the topic as it is.
		_, err := publish.OpenImport(c.Ctx, c.Store, t, i, end)
		if err != nil && (requested.Ends != nil || !httpcall.IsAny(err, new(*topic.ImportError))) {
			return nil, err
		}
	}
	if err := c.Topics.EndImport(c.Ctx, t); err != nil {
		return nil, err
	}
	c.LogChange("finished the import of the topic", t.Name)
	state = c.importState(t)
	state.Finished = true
	return state, nil
}

func withDryRun(rt api.Route) api.Route {
	rt.DryRun = true
	return rt
}
