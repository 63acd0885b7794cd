package access

import (
	"cmp"
	"slices"
	"strings"

	"github.com/polylog-broker/polylog/viewlayer/internal/mqttfilter"
	"github.com/polylog-broker/polylog/viewlayer/message"
)

// mqttRules is a list of rules in which a deny wins.
type mqttRules struct {
	all    []MQTTRule
	rights Right // that any rule gives
	// byStem has the rules by their levels before the first wildcard. It is nil if they are few.
	byStem map[string][]MQTTRule
	// patterns has the rules before their variables were filled in. It is nil for a user's own rules.
	patterns []MQTTRule
}

// fewRules is the number of rules that are faster to compare one by one than to look up.
const fewRules = 8

func indexMQTTRules(rules []MQTTRule) mqttRules {
	x := mqttRules{all: rules}
	if len(rules) > fewRules {
		x.byStem = map[string][]MQTTRule{}
	}
	for _, r := range rules {
		x.rights |= r.Access.rights()
		if x.byStem != nil {
			stem := r.Filter
			if i := strings.IndexAny(stem, "+#"); i >= 0 {
				stem = stem[:max(i-1, 0)]
			}
			x.byStem[stem] = append(x.byStem[stem], r)
		}
	}
	return x
}

// judge reports whether a rule allows a right on an MQTT topic, and whether one denies the topic.
func (x *mqttRules) judge(right Right, name []byte) (allowed, denied bool) {
	if x.byStem == nil {
		return judgeEach(x.all, right, name)
	}
	for end := 0; end <= len(name) && !denied; end++ {
		if end == 0 || end == len(name) || name[end] == '/' {
			a, d := judgeEach(x.byStem[string(name[:end])], right, name)
			allowed, denied = allowed || a, d
		}
	}
	return allowed, denied
}

func judgeEach(rules []MQTTRule, right Right, name []byte) (allowed, denied bool) {
	for _, r := range rules {
		if r.Access == MQTTDeny && mqttfilter.Matches(r.Filter, name) {
			return false, true
		}
		allowed = allowed || r.Access.rights()&right != 0 && mqttfilter.Matches(r.Filter, name)
	}
	return allowed, false
}

// mqttLimits are the MQTT rules that hold for a principal: its own, then the patterns. As in
// Mosquitto, the patterns decide only on topics of which the principal's own rules say nothing.
// A nil value limits nothing and gives nothing.
type mqttLimits [2]mqttRules

// mqttLimitsOf returns the MQTT rules of an identity, or nil. The patterns leave out an exempt
// principal without rules of its own. A permission exempts, or an ACL file would lock the
// applications out.
func mqttLimitsOf(own, patterns *mqttRow, id *Identity, clientID string, exempt bool) *mqttLimits {
	if own == nil && (patterns == nil || exempt) {
		return nil
	}
	l := new(mqttLimits)
	if own != nil {
		l[0] = own.indexed
	}
	user := id.Name
	if id.Anonymous {
		user = ""
	}
	// A name with a wildcard would widen a pattern. Dropping only some patterns could drop a deny.
	if patterns != nil && !strings.ContainsAny(user+clientID, "+#") {
		l[1] = indexMQTTRules(fillIn(patterns.Rules, user, clientID))
		l[1].patterns = patterns.Rules
	}
	return l
}

// joinMQTTRows returns a row with the rules of two, which may be nil.
func joinMQTTRows(a, b *mqttRow) *mqttRow {
	if a == nil || b == nil {
		return cmp.Or(a, b)
	}
	rules := slices.Concat(a.Rules, b.Rules)
	return &mqttRow{Rules: rules, indexed: indexMQTTRules(rules)}
}

// restrictedBy adds a row, which may be nil, in such a way that it grants nothing.
func (l *mqttLimits) restrictedBy(row *mqttRow) *mqttLimits {
	if row == nil {
		return l
	}
	if l == nil {
		return &mqttLimits{{all: row.indexed.all, byStem: row.indexed.byStem}}
	}
	denies := slices.DeleteFunc(slices.Clone(row.Rules), func(r MQTTRule) bool { return r.Access != MQTTDeny })
	return &mqttLimits{indexMQTTRules(append(denies, l[0].all...)), l[1]}
}

// fillIn replaces %u and %c in patterns. It leaves out those that need a name which is empty.
func fillIn(patterns []MQTTRule, user, clientID string) (rules []MQTTRule) {
	names := strings.NewReplacer("%u", user, "%c", clientID)
	for _, r := range patterns {
		if user == "" && strings.Contains(r.Filter, "%u") || clientID == "" && strings.Contains(r.Filter, "%c") {
			continue
		}
		rules = append(rules, MQTTRule{r.Access, names.Replace(r.Filter)})
	}
	return rules
}

// rights returns what the rules give on a resource.
func (l *mqttLimits) rights(r Resource) Right {
	if l == nil || r != Exchange(MQTTExchange) || l[0].rights|l[1].rights == 0 {
		return 0
	}
	return l[0].rights | l[1].rights | Describe
}

// allows reports whether the rules allow a right on an MQTT topic.
func (l *mqttLimits) allows(right Right, name []byte) bool {
	if l == nil {
		return true
	}
	for i := range l {
		if allowed, denied := l[i].judge(right, name); allowed || denied {
			return !denied
		}
	}
	return false
}

// reach reports whether the rules allow reading some of a pattern's topics, and all of them. It may
// err towards some, and against all. overlaps compares a rule's filter with the pattern.
func (l *mqttLimits) reach(pattern string, overlaps func(filter, pattern string) bool) (some, all bool) {
	if l == nil {
		return true, true
	}
	narrowed := false
	for i := range l {
		for _, r := range l[i].all {
			if r.Access == MQTTDeny && mqttfilter.Covers(r.Filter, pattern) {
				return some, false
			}
			narrowed = narrowed || r.Access == MQTTDeny && overlaps(r.Filter, pattern)
		}
		for _, r := range l[i].all {
			if r.Access.rights()&Read != 0 && overlaps(r.Filter, pattern) {
				some = true
				if !narrowed && mqttfilter.Covers(r.Filter, pattern) {
					return true, true
				}
			}
		}
	}
	return some, false
}

// allowsKey applies the rules to a routing key or a binding key of AMQP. A queue gets whatever its
// binding matches, so the binding must lie wholly within the rules.
func (l *mqttLimits) allowsKey(right Right, exchange, key string) bool {
	if l == nil || exchange != MQTTExchange {
		return true
	}
	var buffer [nameMax]byte
	name := message.AppendSwapped(buffer[:0], []byte(key))
	if right == Publish {
		return l.allows(Publish, name)
	}
	if key == "" {
		return false // no MQTT topic is empty
	}
	levels := strings.Split(string(name), "/")
	for i, level := range levels {
		if level == "*" {
			levels[i] = "+"
		} else if level == "#" { // AMQP allows words behind it, which only narrow the binding
			levels = levels[:i+1]
			break
		}
	}
	_, all := l.reach(strings.Join(levels, "/"), overlapsBinding)
	return all
}

// overlapsBinding is mqttfilter.Overlaps for a binding, whose wildcards match a leading $ too.
func overlapsBinding(filter, binding string) bool {
	return mqttfilter.Overlaps("_/"+filter, "_/"+binding)
}
