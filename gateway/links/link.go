package links

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/polylog-broker/polylog/gateway/web/api"
	"github.com/polylog-broker/polylog/viewlayer/message"
	"github.com/polylog-broker/polylog/viewlayer/policy"
)

// These are the kinds of links. A shovel and a bridge have the same names as their parameter
// components.
const (
	FederatedExchange = "federated-exchange"
	FederatedQueue    = "federated-queue"
)

const (
	nameMax         = 255
	defaultPrefetch = 1000
	defaultDelay    = 5 * time.Second
	// These are the special values of plan.limit.
	noLimit, queueLength = -1, -2
)

// link connects one source to one target, and is immutable. An upstream has one link for each queue
// and exchange that a policy federates from it.
type link struct {
	policy.Parameter
	state
	raw []byte // the encoded state; nil if the parameter was never started

	kind   string // Upstream for an upstream that no policy names
	object string // the federated queue or exchange
	member string // distinguishes the links that a set creates from one upstream
	plan
	err error // why the definition cannot run
}

type plan struct {
	from, to end
	prefetch int // 0: the default
	limit    int64
	delay    time.Duration // maximum delay between two attempts

	addsForwardHeaders, addsTimestamp bool
	properties                        message.Properties // overrides for each message's properties
	trustsUserID                      bool
	keepsUpstream                     bool // the upstream's queue outlives the federation
	bridge                            *bridge

	consumerTag string // used at a remote source

	unknown []string // the keys that were not recognized
}

// end is a source or a target.
type end struct {
	uris []uri
	// queue is empty for an exchange. A target without either keeps each message's own exchange.
	queue         string
	exchange, key *string
	// arguments is used if the link declares the queue.
	arguments, consumerArguments message.Table
	isPredeclared                bool
}

func (l *link) id() string {
	return keyOf("", l.Parameter) + "\x00" + l.kind + "\x00" + l.object + "\x00" + l.member
}

func (l *link) isActive() bool { return l.raw != nil && !l.Paused && l.kind != Upstream }

// isLocalOnly reports whether both ends have URIs, and none of them names a host.
func (l *link) isLocalOnly() bool {
	isLocal := func(e end) bool {
		return len(e.uris) > 0 && !slices.ContainsFunc(e.uris, func(u uri) bool { return u.address != "" })
	}
	return isLocal(l.from) && isLocal(l.to)
}

func (l *link) String() string {
	if l.object != "" {
		return fmt.Sprintf("the %s %q from %q in vhost %q", strings.ReplaceAll(l.kind, "-", " "), l.object, l.Name, l.Vhost)
	}
	return fmt.Sprintf("the %s %q in vhost %q", l.kind, l.Name, l.Vhost)
}

// linksOf returns a vhost's links, as stored in this node's log.
func linksOf(b *api.Broker, vhost string) []*link { return linksUnder(b, vhost, nil) }

// linksUnder is linksOf with other policies than the stored ones, unless policies is nil.
func linksUnder(b *api.Broker, vhost string, policies *policy.Set) (all []*link) {
	var upstreams []*link
	var sets []policy.Parameter
	for _, p := range b.Policies().Parameters(vhost) {
		if p.Component == UpstreamSet {
			sets = append(sets, p)
		} else if l := newLink(b, p); p.Component == Upstream {
			upstreams = append(upstreams, l)
		} else if l != nil {
			all = append(all, l)
		}
	}
	return append(all, federate(b, upstreams, sets, policies)...)
}

// newLink returns nil for a parameter of another component.
func newLink(b *api.Broker, p policy.Parameter) *link {
	if !IsComponent(p.Component) {
		return nil
	}
	l := &link{Parameter: p, kind: p.Component}
	l.state, l.raw = readState(b.Store, p)
	if l.Of != digest(p.Value) {
		l.raw = nil
	}
	l.plan, _, l.err = parse(p)
	return l
}

// Check returns an error if a parameter cannot run. Otherwise it returns warnings about what the
// broker will do differently from the definition.
func Check(p policy.Parameter) (warnings []string, err error) {
	if p.Component == UpstreamSet {
		_, err = parseSet(p.Value)
		return nil, err
	}
	_, warnings, err = parse(p)
	return warnings, err
}

// CheckKeys refuses a key that may be misspelt. A file gets only a warning, because it
// may come from a later RabbitMQ.
func CheckKeys(p policy.Parameter) error {
	if planned, _, _ := parse(p); p.Component != UpstreamSet && len(planned.unknown) > 0 {
		return fmt.Errorf("unknown keys: %.200q", planned.unknown)
	}
	return nil
}

// CheckVhosts returns an error if the caller may not enter the vhost of a URI without a host.
func CheckVhosts(c *api.Call, p policy.Parameter) error {
	planned, _, _ := parse(p)
	for _, u := range slices.Concat(planned.from.uris, planned.to.uris) {
		if u.address == "" && u.scheme != "" {
			if _, err := c.Caller.Enter(u.vhost); err != nil {
				return err
			}
		}
	}
	return nil
}

// definition reads a parameter's fields, and tracks which ones were never read.
type definition struct {
	*api.Fields
	unread map[string]any
}

func definitionOf(value json.RawMessage) (definition, error) {
	var text string
	if json.Unmarshal(value, &text) == nil { // some tools write the object as a JSON string
		value = json.RawMessage(text)
	}
	f, err := api.ParseFields(value)
	if err != nil {
		return definition{}, api.BadRequest("'value' must be an object")
	}
	return definition{f, maps.Clone(f.Values)}, nil
}

// key returns the first of a field's alternative names that the definition has. If it has none, key
// returns the first name.
func (d definition) key(names ...string) (found string) {
	for _, name := range names {
		delete(d.unread, name)
		if found == "" && d.Has(name) {
			found = name
		}
	}
	return cmp.Or(found, names[0])
}

// name returns a field that holds a name, or nil if it is absent.
func (d definition) name(key string) *string {
	if !d.Has(d.key(key)) {
		return nil
	}
	text := d.Text(key)
	if len(text) > nameMax {
		d.Refuse(key, "is longer than 255 bytes")
	}
	return &text
}

func orEmpty(text *string) string {
	if text == nil {
		return ""
	}
	return *text
}

// number reads a field that may have a fraction or an exponent, as RabbitMQ allows.
func (d definition) number(key string, most float64) float64 {
	if !d.Has(key) {
		return 0
	}
	n, err := strconv.ParseFloat(d.Text(key), 64)
	if err != nil || math.IsNaN(n) || n < 0 || n > most {
		d.Refuse(key, fmt.Sprintf("must be a number from 0 to %.0f", most))
		return 0
	}
	return n
}

// readPace reads the settings that shovels and upstreams have in common.
func (d definition) readPace(p *plan) {
	p.prefetch = int(math.Ceil(d.number(d.key("src-prefetch-count", "prefetch-count"), math.MaxInt32)))
	p.delay = cmp.Or(time.Duration(d.number(d.key("reconnect-delay"), math.MaxInt32)*float64(time.Second)), defaultDelay)
	if mode := d.Text(d.key("ack-mode")); !slices.Contains([]string{"", "on-confirm", "on-publish", "no-ack"}, mode) {
		d.Refuse("ack-mode", "must be on-confirm, on-publish or no-ack")
	}
}

func parse(p policy.Parameter) (planned plan, warnings []string, err error) {
	d, err := definitionOf(p.Value)
	if err != nil {
		return planned, nil, err
	}
	switch p.Component {
	case Shovel:
		planned = d.shovel()
	case Upstream:
		planned = d.upstream(p.Vhost)
	case Bridge:
		planned = d.bridge()
	}
	if planned.unknown = slices.Sorted(maps.Keys(d.unread)); len(planned.unknown) > 0 {
		warnings = append(warnings, fmt.Sprintf("the keys %.200q have no effect", planned.unknown))
	}
	if slices.ContainsFunc(slices.Concat(planned.from.uris, planned.to.uris), func(u uri) bool { return u.namesFiles }) {
		warnings = append(warnings, "the TLS file and 'verify' parameters of a URI have no effect: configure the "+
			"files in the remotes setting; certificates are always verified")
	}
	return planned, warnings, d.Err
}
