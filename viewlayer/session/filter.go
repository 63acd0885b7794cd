package session

import (
	"slices"
	"strings"

	"github.com/polylog-broker/polylog/internal/errtype"
	"github.com/polylog-broker/polylog/viewlayer/internal/mqttfilter"
	"github.com/polylog-broker/polylog/viewlayer/message"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// filter is a topic filter. A shared subscription's filter has the form "$share/<share>/<pattern>".
type filter struct{ share, pattern string }

func parseFilter(s string) (filter, error) {
	f := filter{pattern: s}
	if rest, shared := strings.CutPrefix(s, "$share/"); shared {
		f.share, f.pattern, _ = strings.Cut(rest, "/")
		if f.share == "" || strings.ContainsAny(f.share, "+#") {
			return f, ErrFilter
		}
	}
	if len(s) > NameMax || strings.Count(f.pattern, "/") >= LevelsMax || !mqttfilter.IsValid(f.pattern) {
		return f, ErrFilter
	}
	return f, nil
}

// IsPlainFilter reports whether s is a valid filter that is not a shared subscription.
func IsPlainFilter(s string) bool {
	f, err := parseFilter(s)
	return err == nil && f.share == ""
}

func (f filter) group(namespace string) groupID {
	return groupID(scoped(namespace, f.pattern+"\x00"+f.share+"\x00"))
}

// anyHome stands for all log topics, which a filter that begins with a wildcard must read.
const anyHome = ""

// home returns the name of the log topic that stores the filter's messages. This package calls that
// topic the filter's home.
func (f filter) home() string {
	if f.pattern[0] == '+' || f.pattern[0] == '#' {
		return anyHome
	}
	return string(message.HomeOf([]byte(f.pattern)))
}

// reaches reports whether the filters with this home read a topic of the log. All filters read
// message.BridgeTopic and message.OtherTopic.
func reaches(home string, t *topic.Topic) bool {
	named := t.Name == home || message.HoldsAnyLevel(t.Name)
	if t.Internal || t.Owner != "" || !named && (home != anyHome || t.Hidden) {
		return false
	}
	name := []byte(t.Name)
	return message.IsMQTTTopic(name) && string(message.HomeOf(name)) == t.Name
}

func reachesAny(homes []string, t *topic.Topic) bool {
	return slices.ContainsFunc(homes, func(home string) bool { return reaches(home, t) })
}

// reached returns the topics of the log that the filters with these homes read.
func (v *View) reached(namespace string, homes []string) (ts []*topic.Topic, err error) {
	switch {
	case len(homes) == 0:
		return nil, nil
	case slices.Contains(homes, anyHome):
		ts, err = v.topics.List(namespace)
		return slices.DeleteFunc(ts, func(t *topic.Topic) bool { return !reachesAny(homes, t) }), err
	}
	for _, name := range [...]string{message.BridgeTopic, message.OtherTopic} {
		if !slices.Contains(homes, name) {
			homes = append(slices.Clip(homes), name)
		}
	}
	for _, name := range homes {
		switch t, err := v.topics.Find(namespace, name); {
		case errtype.Is[*topic.UnknownError](err):
		case err != nil:
			return nil, err
		case reaches(name, t):
			ts = append(ts, t)
		}
	}
	return ts, nil
}

// seekMatch reports whether a pattern matches a topic. It also returns a greater name at which to
// continue, such that no topic between the two matches. A scan of sorted topics can thus skip the
// same branches as a trie search.
func seekMatch(pattern, name string) (matches bool, next string) {
	if name[0] == '$' && (pattern[0] == '+' || pattern[0] == '#') {
		return false, "$" + pastText
	}
	for at := 0; ; {
		parent, rest := name[:at], name[at:]
		want, wantRest, wantsMore := strings.Cut(pattern, "/")
		level, _, hasMore := strings.Cut(rest, "/")
		switch differs := want != "+" && want != level; {
		case want == "#":
			return true, name + "\x00"
		case differs && rest < want:
			return false, parent + want
		case differs && rest < want+"/":
			return false, parent + want + "/"
		case differs:
			return false, parent + pastText
		case !hasMore:
			return !wantsMore || wantRest == "#", name + "\x00"
		case !wantsMore:
			return false, parent + level + "/" + pastText
		}
		pattern, at = wantRest, at+len(level)+1
	}
}
