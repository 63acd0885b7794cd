package definitions

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/polylog-broker/polylog/gateway/links"
	"github.com/polylog-broker/polylog/gateway/management/plan"
	"github.com/polylog-broker/polylog/gateway/web/api"
	"github.com/polylog-broker/polylog/internal/errtype"
	"github.com/polylog-broker/polylog/viewlayer/access"
	"github.com/polylog-broker/polylog/viewlayer/exchange"
	"github.com/polylog-broker/polylog/viewlayer/policy"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// builtInTypes holds the types of the built-in exchanges, which definitions files omit.
var builtInTypes = map[string]exchange.Type{
	"amq.direct": exchange.Direct, "amq.fanout": exchange.Fanout, "amq.topic": exchange.Topic,
	"amq.headers": exchange.Headers, "amq.match": exchange.Headers,
}

// plannedVhost collects a vhost's entries without a broker.
type plannedVhost struct {
	*plan.Topology
	file        *plannedFile
	links       []policy.Parameter
	defaultType string
	policies    []policy.Policy
	skipped     map[string]bool // queues and exchanges that an import leaves out
}

var plannedSections = map[string]func(*plannedVhost, *api.Fields) error{
	"vhosts": (*plannedVhost).readVhost, "policies": (*plannedVhost).readPolicy, "parameters": (*plannedVhost).readParameter,
	"exchanges": (*plannedVhost).readExchange, "queues": (*plannedVhost).readQueue, "bindings": (*plannedVhost).readBinding,
	"permissions": (*plannedVhost).readPermission, "topic_permissions": (*plannedVhost).readTopicPermission, aclSection: (*plannedVhost).readACLs,
}

// Topologies returns the vhosts that importing a file would create, by name. If only is set, it
// selects a vhost, or names the vhost of a file that has none.
func Topologies(text []byte, only string) (all []*plan.Topology, _ error) {
	file, err := api.ParseObject[json.RawMessage](text)
	if err != nil {
		return nil, err
	}
	var original string
	_ = json.Unmarshal(file["original_vhost_name"], &original) // the value is a string or absent
	p := &plannedFile{unnamed: cmp.Or(only, original, topic.DefaultNamespace), vhosts: map[string]*plannedVhost{}, administrators: map[string]bool{}}
	p.screen.Warn = func(string, ...any) {} // an import lists what it skips
	_ = json.Unmarshal(file["rabbit_version"], &p.screen.Release)
	if err := p.read(file); err != nil {
		return nil, err
	}
	if only != "" && p.vhosts[only] == nil {
		return nil, fmt.Errorf("the file has no vhost %q", only)
	}
	var uses []links.Use
	for _, name := range slices.Sorted(maps.Keys(p.vhosts)) {
		uses = append(uses, p.vhosts[name].complete()...)
		if p.units+len(uses) > plannedMax {
			return nil, errTooLargeToPlan
		}
		if only == "" || name == only {
			all = append(all, p.vhosts[name].Topology)
		}
	}
	for _, u := range uses {
		if v := p.vhosts[u.Vhost]; v != nil {
			if u.Exchange != "" {
				_ = v.requireExchange(u.Exchange) // an application may declare it later
			}
			v.AddLink(u)
		}
	}
	return all, nil
}

type plannedFile struct {
	unnamed        string // the vhost of an entry that names none
	vhosts         map[string]*plannedVhost
	administrators map[string]bool
	screen         Screen
	units          int // see plannedMax
}

func (p *plannedFile) read(file map[string]json.RawMessage) error {
	hasLists := false
	for _, s := range sections {
		found, err := eachEntry(s.name, file[s.name], func(raw []byte) error { return p.readEntry(s.name, raw) })
		if err != nil {
			return err
		}
		hasLists = hasLists || found
	}
	if !hasLists {
		return errNoDefinitions
	}
	return nil
}

func (p *plannedFile) readEntry(section string, raw []byte) error {
	read, isLarge := plannedSections[section], len(raw) > plannedEntryMax
	switch {
	case read == nil && section != "users", isLarge && section == aclSection: // without ACLs, a plan only repeats some grants
		return nil
	case isLarge:
		return fmt.Errorf("it has more than %d MiB", plannedEntryMax>>20)
	}
	f, err := api.ParseFields(raw)
	if err != nil {
		return err
	}
	if !p.screen.Keep(section, f.Values) {
		return nil
	}
	if section == "users" {
		if slices.Contains(f.Words("tags"), access.TagAdministrator) {
			p.administrators[f.Text("name")] = true
		}
		return nil
	}
	name := cmp.Or(f.Text("vhost"), p.unnamed)
	if section == "vhosts" {
		name = f.Required("name")
	}
	v := p.vhosts[name]
	if v == nil {
		v = &plannedVhost{Topology: plan.NewTopology(name), file: p, skipped: map[string]bool{}}
		v.FromFile, v.Users = true, &plan.Users{Administrators: p.administrators}
		p.vhosts[name], p.units = v, p.units+vhostUnits
	}
	if section != "bindings" { // the file's size already limits the bindings
		p.units++
	}
	if err := read(v, f); err != nil || p.units <= plannedMax {
		return err
	}
	return errTooLargeToPlan
}

// complete applies the policies, and returns the local ends of the vhost's links.
func (v *plannedVhost) complete() []links.Use {
	policies, queues, exchanges := policy.Preview(v.policies), map[string]policy.Applied{}, map[string]policy.Applied{}
	for name, x := range v.Exchanges {
		x.Policies = policies.Match(policy.Exchange, name)
		if v.links != nil && !x.Internal {
			exchanges[name] = x.Policies
		}
	}
	for name, q := range v.Queues {
		q.Policies = policies.Match(q.Kind, name)
		if v.links != nil && q.Kind != policy.Stream {
			queues[name] = q.Policies
		}
	}
	return links.UsesInFile(v.links, queues, exchanges)
}

// readPermission and the next two methods skip invalid entries, which an import reports.
func (v *plannedVhost) readPermission(f *api.Fields) error {
	if p, err := ReadPermission(f.Required("user"), v.Vhost, f); err == nil && (&access.User{Name: p.User}).Check() == nil {
		v.Users.Permissions = append(v.Users.Permissions, p)
	}
	return nil
}

func (v *plannedVhost) readTopicPermission(f *api.Fields) error {
	if p, err := ReadTopicPermission(f.Required("user"), v.Vhost, f); err == nil {
		v.Users.Topics = append(v.Users.Topics, p)
	}
	return nil
}

func (v *plannedVhost) readACLs(f *api.Fields) error {
	var all []access.ACL
	if list, _ := f.Values["acls"].([]any); len(list) <= plannedEntryMax/64 { // valid ones are longer
		f.Decode("acls", &all)
	}
	for _, a := range all {
		a.Vhost = v.Vhost
		if a.Check() == nil {
			v.Users.ACLs = append(v.Users.ACLs, a)
		}
	}
	return nil
}

func (v *plannedVhost) readVhost(f *api.Fields) error {
	metadata, _ := f.Values["metadata"].(object)
	inMetadata, _ := metadata["default_queue_type"].(string)
	v.defaultType = cmp.Or(f.Text("default_queue_type"), inMetadata)
	return f.Err
}

func (v *plannedVhost) readPolicy(f *api.Fields) error {
	return v.addPolicy(false, f.Required("name"), f)
}

func (v *plannedVhost) readParameter(f *api.Fields) error {
	component := f.Required("component")
	if links.IsComponent(component) {
		value, _ := json.Marshal(f.Values["value"]) // the value was decoded from JSON
		v.links = append(v.links, policy.Parameter{Vhost: v.Vhost, Component: component, Name: f.Text("name"), Value: value})
	}
	if component != ComponentOperatorPolicy {
		return f.Err
	}
	value, err := ValueFields(f)
	if err != nil {
		return err
	}
	return v.addPolicy(true, f.Text("name"), value)
}

func (v *plannedVhost) addPolicy(isOperator bool, name string, f *api.Fields) error {
	p, err := ReadPolicy(isOperator, v.Vhost, name, f)
	if err != nil {
		return err
	}
	if err := access.CheckPatterns(p.Pattern); err != nil {
		return fmt.Errorf("'pattern': %w", err)
	}
	v.policies, v.file.units = append(v.policies, p), v.file.units+plan.PatternCost(p.Pattern)/costPerUnit
	return nil
}

func (v *plannedVhost) readExchange(f *api.Fields) error {
	d, err := ReadExchange(v.Vhost, f.Required("name"), f)
	if err != nil || d.Name == "" || strings.HasPrefix(d.Name, reservedPrefix) || v.Exchanges[d.Name] != nil {
		return err
	}
	if err = d.Check(); errtype.Is[*exchange.TypeError](err) {
		v.skipped[d.Name] = true
		v.Notes = append(v.Notes, fmt.Sprintf("Exchange %s and its bindings are NOT planned, because Polylog does not support its type.", plan.Quote(d.Name)))
		return nil
	}
	v.Exchanges[d.Name] = &plan.Exchange{Declaration: d}
	return err
}

func (v *plannedVhost) readQueue(f *api.Fields) error {
	defaultToDurable(f)
	normalizeQueue(f, v.defaultType)
	d, err := ReadQueue(v.Vhost, f.Required("name"), f)
	if err != nil || v.Queues[d.Name] != nil {
		return err
	}
	if belongsToClient(d.Name) || d.Name == topic.UndeliveredName {
		v.skipped[d.Name] = true
		return nil
	}
	v.Queues[d.Name] = &plan.Queue{Kind: plan.KindOf(d.Arguments), Arguments: d.Arguments, AutoDelete: d.AutoDelete}
	return topic.CheckAMQPName(d.Name)
}

func (v *plannedVhost) readBinding(f *api.Fields) error {
	b := bindingOf(v.Vhost, f)
	if f.Err != nil || b.Source == "" {
		return f.Err
	}
	err := v.requireExchange(b.Source)
	switch {
	case v.Exchanges[b.Source] == nil:
		return err
	case b.ToExchange:
		err = v.requireExchange(b.Destination)
	case v.Queues[b.Destination] == nil && !v.skipped[b.Destination]:
		err = fmt.Errorf("no queue '%.255s' in vhost '%s'", b.Destination, v.Vhost)
	}
	v.Bindings = append(v.Bindings, b)
	return cmp.Or(err, b.CheckFrom(v.Exchanges[b.Source].Declaration))
}

// requireExchange adds a built-in exchange when it is first bound.
func (v *plannedVhost) requireExchange(name string) error {
	switch {
	case v.Exchanges[name] != nil:
	case builtInTypes[name] != "":
		v.Exchanges[name] = &plan.Exchange{Declaration: exchange.Declaration{Name: name, Type: builtInTypes[name]}}
	case !v.skipped[name] && !strings.HasPrefix(name, reservedPrefix):
		return &exchange.UnknownError{Namespace: v.Vhost, Name: name}
	}
	return nil
}
