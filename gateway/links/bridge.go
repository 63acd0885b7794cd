package links

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/polylog-broker/polylog/gateway/web/api"
	"github.com/polylog-broker/polylog/protocols/mqtt/wire"
	"github.com/polylog-broker/polylog/viewlayer/policy"
)

const (
	// bridgeDelay is the reconnect delay of a bridge. It is longer than a shovel's, because cloud
	// services ban clients that keep reconnecting.
	bridgeDelay = 30 * time.Second
	rulesMax    = 1000
)

// bridge is the parsed definition of an MQTT bridge. Its remote is plan.to.
type bridge struct {
	version      wire.Version
	clientID     string // if empty, the link generates one
	keepAlive    uint16
	isClean      bool // the remote keeps no session
	triesPrivate bool
	retains      bool // the remote accepts the retain flag
	packetMax    int
	out, in      []rule

	qosMax            uint8
	isLocalClean      bool // each connection starts without a backlog
	queuesQoS0        bool // QoS 0 messages wait during an outage
	resendsRetained   bool
	combinesRules     bool // see match
	failover          string
	notifications     string
	notificationTopic string // if empty, Mosquitto's default is used
}

// rule maps the topics that match a filter on one side to the other side.
type rule struct {
	filter       string // includes the prefix "from"
	from, to     string // the topic prefixes on the two sides
	mappedFilter string // includes the prefix "to"
	qos          uint8
}

func (r *rule) apply(topic []byte) []byte {
	if len(topic) < len(r.from) { // the filter "a/#" also matches "a"
		return []byte(strings.TrimSuffix(r.to, "/"))
	}
	return append([]byte(r.to), topic[len(r.from):]...)
}

// match returns the rule that maps a topic, or nil, and the topic's highest QoS. Normally the first
// matching rule decides both. Combined rules work as in Mosquitto, where each rule is a
// subscription, and only rules with a prefix affect the mapping.
func (b *bridge) match(rules []rule, topic []byte) (found *rule, qos uint8) {
	name := string(topic)
	for i := range rules {
		r := &rules[i]
		if !overlap(r.filter, name) {
			continue
		}
		if found == nil || found.from == "" && found.to == "" {
			found = r
		}
		qos = max(qos, r.qos)
		if !b.combinesRules {
			break
		}
	}
	return found, qos
}

// overlap reports whether any topic matches both filters. An argument may also be a plain topic.
func overlap(a, b string) bool {
	if strings.HasPrefix(a, "$") != strings.HasPrefix(b, "$") {
		return false
	}
	for {
		levelA, restA, moreA := strings.Cut(a, "/")
		levelB, restB, moreB := strings.Cut(b, "/")
		switch {
		case levelA == "#" || levelB == "#":
			return true
		case levelA != levelB && levelA != "+" && levelB != "+":
			return false
		case !moreA || !moreB:
			return moreA == moreB || restA+restB == "#"
		}
		a, b = restA, restB
	}
}

func isFilter(filter string) bool {
	levels := strings.Split(filter, "/")
	for i, level := range levels {
		if strings.ContainsAny(level, "+#") && level != "+" && (level != "#" || i < len(levels)-1) {
			return false
		}
	}
	return filter != "" && wire.ValidString([]byte(filter)) && !strings.HasPrefix(filter, "$share/")
}

// echoes reports whether a message that some rules send out would come back and be sent out again.
func echoes(out, in []rule) bool {
	return slices.ContainsFunc(out, func(o rule) bool {
		return slices.ContainsFunc(in, func(i rule) bool { return overlap(o.mappedFilter, i.filter) && overlap(i.mappedFilter, o.filter) })
	})
}

func (d definition) bridge() plan {
	b := &bridge{
		clientID: d.Text(d.key("client-id")), keepAlive: uint16(d.Number(d.key("keepalive"), 1, math.MaxUint16, 60)),
		isClean: d.Flag(d.key("clean-start"), false), triesPrivate: d.Flag(d.key("try-private"), true), retains: d.Flag(d.key("retain"), true),
		packetMax: int(d.Number(d.key("max-packet-size"), 16, wire.MaxPacketSize, wire.MaxPacketSize)),
	}
	p := plan{bridge: b, limit: noLimit, to: end{uris: readURIs(d.Fields, d.key("uri"), "mqtt", "")}}
	p.delay = cmp.Or(time.Duration(d.Number(d.key("reconnect-delay"), 0, math.MaxInt32, 0))*time.Second, bridgeDelay)
	for _, u := range p.to.uris {
		if u.address == "" || u.vhost != "" {
			d.Refuse("uri", "must have a host, and no path")
		} else if !wire.ValidString([]byte(u.user)) || len(u.password) > wire.MaxFieldSize {
			d.Refuse("uri", "has a user name or password that is not valid in MQTT")
		}
	}
	if !wire.ValidString([]byte(b.clientID)) {
		d.Refuse("client-id", "is not a valid MQTT string")
	}
	if b.version = map[string]wire.Version{"": wire.V311, "3.1.1": wire.V311, "5": wire.V5, "5.0": wire.V5}[d.Text(d.key("version"))]; b.version == 0 {
		d.Refuse("version", "must be 3.1.1 or 5")
	}
	d.readBridgeOptions(b)
	topics, _ := d.Values[d.key("topics")].([]any)
	if len(topics) == 0 || len(topics) > rulesMax {
		d.Refuse("topics", fmt.Sprintf(`must be a list of 1 to %d objects like {"filter": "sensors/#", "direction": "out"}`, rulesMax))
		return p
	}
	for i, entry := range topics {
		values, _ := entry.(map[string]any)
		if err := b.addRule(&api.Fields{Values: values}); err != nil {
			d.Refuse("topics", fmt.Sprintf("has an error in entry %d: %v", i+1, err))
		}
	}
	return p
}

// readBridgeOptions reads the keys that select Mosquitto's behaviour. Their defaults keep the
// meaning of definitions that were stored without them.
func (d definition) readBridgeOptions(b *bridge) {
	choice := func(name string, values ...string) string {
		value := cmp.Or(d.Text(d.key(name)), values[0])
		if !slices.Contains(values, value) {
			d.Refuse(name, "must be one of "+strings.Join(values, ", "))
		}
		return value
	}
	b.qosMax = uint8(d.Number(d.key("max-qos"), 1, 2, 1))
	b.isLocalClean = d.Flag(d.key("local-clean-start"), false)
	b.queuesQoS0 = d.Flag(d.key("queue-qos0"), true)
	b.resendsRetained = d.Flag(d.key("resend-retained"), false)
	b.combinesRules = d.Flag(d.key("combine-topics"), false)
	b.failover = choice("failover", failoverOrdered, failoverPrimary, failoverRoundRobin)
	b.notifications = choice("notifications", notifyNobody, notifyLocal, notifyBoth)
	b.notificationTopic = d.Text(d.key("notification-topic"))
	if b.notifications != notifyNobody && !wire.ValidTopic(b.stateTopic(b.clientID)) {
		d.Refuse("notification-topic", "must be an MQTT topic without wildcards; by default it contains the client id")
	}
}

// HasOverlappingTopics reports whether a message can match several topics of a bridge.
func HasOverlappingTopics(p policy.Parameter) bool {
	planned, _, err := parse(p)
	if err != nil || planned.bridge == nil {
		return false
	}
	for _, rules := range [][]rule{planned.bridge.out, planned.bridge.in} {
		for i, r := range rules {
			if slices.ContainsFunc(rules[:i], func(earlier rule) bool { return overlap(earlier.filter, r.filter) }) {
				return true
			}
		}
	}
	return false
}

func (b *bridge) addRule(f *api.Fields) error {
	for name := range f.Values {
		if !slices.Contains([]string{"filter", "direction", "qos", "local-prefix", "remote-prefix"}, name) {
			f.Refuse(fmt.Sprintf("%.50s", name), "is an unknown key")
		}
	}
	filter, local, remote := f.Required("filter"), f.Text("local-prefix"), f.Text("remote-prefix")
	qos := min(uint8(f.Number("qos", 0, 2, 1)), b.qosMax)
	if strings.HasPrefix(local+filter, "$share/") || strings.HasPrefix(remote+filter, "$share/") {
		f.Refuse("filter", "must not be a shared subscription")
	} else if strings.ContainsAny(local+remote, "+#") || !isFilter(local+filter) || !isFilter(remote+filter) {
		f.Refuse("filter", "must form a valid MQTT topic filter with each prefix, and prefixes must not contain wildcards")
	}
	direction := cmp.Or(f.Text("direction"), "out")
	if direction == "out" || direction == "both" {
		b.out = append(b.out, rule{local + filter, local, remote, remote + filter, qos})
	}
	if direction == "in" || direction == "both" {
		b.in = append(b.in, rule{remote + filter, remote, local, local + filter, qos})
	} else if direction != "out" {
		f.Refuse("direction", "must be out, in or both")
	}
	return f.Err
}

// CheckEchoes returns an error if a bridge forms a loop with another bridge to the same remote. A
// broker suppresses only the echo of a client's own messages.
func CheckEchoes(b *api.Broker, p policy.Parameter) error {
	mine, _, err := parse(p)
	if err != nil || mine.bridge == nil {
		return nil
	}
	for _, other := range b.Policies().Parameters(p.Vhost) {
		if other.Component != Bridge || other.Name == p.Name {
			continue
		}
		theirs, _, err := parse(other)
		if err == nil && theirs.to.uris[0].address == mine.to.uris[0].address &&
			(echoes(mine.bridge.out, theirs.bridge.in) || echoes(theirs.bridge.out, mine.bridge.in)) {
			return fmt.Errorf("messages would loop forever between this bridge and the bridge %q; use one bridge for both directions", other.Name)
		}
	}
	return nil
}

// sessionID returns the client id of the bridge's session in this broker.
func (l *link) sessionID() string { return fitted("bridge."+l.Name+"."+l.ID, nameMax) }

func (l *link) describeBridge() (from, to string) {
	list := func(rules []rule) string {
		var filters []string
		for _, r := range rules[:min(len(rules), 3)] {
			filters = append(filters, r.filter)
		}
		if len(rules) > len(filters) {
			filters = append(filters, "...")
		}
		return strings.Join(filters, ", ")
	}
	remote, b := l.to.uris[0].shown, l.bridge
	switch {
	case len(b.in) == 0:
		return list(b.out), remote
	case len(b.out) == 0:
		return list(b.in) + " at " + remote, "this broker"
	}
	return list(b.out), remote + ", and back " + list(b.in)
}

// bridgeBacklog counts the records that the bridge has not read yet, according to its session's
// saved position.
func (r *Runner) bridgeBacklog(l *link) (n int64, known bool) {
	lags, err := r.b.Sessions.Lags(l.Vhost, l.sessionID())
	for _, lag := range lags {
		n += lag.Records
	}
	return n, err == nil && len(l.bridge.out) > 0 && !l.bridge.isLocalClean
}
