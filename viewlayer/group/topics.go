package group

import (
	"errors"
	"maps"
	"regexp"
	"slices"
	"time"

	"github.com/polylog-broker/polylog/internal/errtype"
	"github.com/polylog-broker/polylog/viewlayer/internal/expression"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

const patternMax = 32 << 10 // bytes

// subscribed is the subscription of a member of a managed group.
type subscribed struct {
	rack, assignor, pattern string
	names                   []string // Kafka names, sorted
	matched                 []string // the topics that match pattern, and that the member may read
}

func (s *subscribed) equal(o *subscribed) bool {
	return s.rack == o.rack && s.assignor == o.assignor && s.pattern == o.pattern &&
		slices.Equal(s.names, o.names) && slices.Equal(s.matched, o.matched)
}

func (s *subscribed) all() []string {
	if len(s.matched) == 0 {
		return s.names
	}
	return sortedSet(slices.Concat(s.names, s.matched))
}

func (s *subscribed) size() int {
	n := len(s.rack) + len(s.pattern)
	for _, name := range slices.Concat(s.names, s.matched) {
		n += len(name) + 2
	}
	return n
}

func sortedSet(names []string) []string {
	return slices.Compact(slices.Sorted(slices.Values(names)))
}

// pattern is a regular expression that members subscribe to, with the topics that it last matched.
type pattern struct {
	expression *regexp.Regexp
	topics     []*topic.Topic // by name
	version    uint64         // changes with topics
	position   uint64         // the journal position up to which topics is current
	again      time.Time      // all topics are not matched again before this time
}

// compilePattern returns an expression that matches whole names.
func compilePattern(text string) (*regexp.Regexp, error) {
	if len(text) > patternMax {
		return nil, &PatternError{errors.New("it has more than 32 KiB")}
	}
	re, err := expression.Whole(text)
	if err != nil {
		return nil, &PatternError{err}
	}
	return re, nil
}

func (g *group) subscribe(m *member, s subscribed) {
	if !m.subscribed.equal(&s) {
		g.said += s.size() - m.subscribed.size()
		m.subscribed, g.stale, g.isResubscribed = s, true, true
		g.touch(m)
	}
}

// resolve looks the subscribed topics up, and marks the targets as stale if a topic was created or
// deleted, or has grown.
func (g *group) resolve(now time.Time) error {
	if g.stale {
		g.topics = map[string]*topic.Topic{}
		used := map[string]bool{}
		for _, m := range g.members {
			used[m.pattern] = true
			for _, name := range m.all() {
				g.topics[name] = nil
			}
		}
		maps.DeleteFunc(g.patterns, func(text string, _ *pattern) bool { return !used[text] })
	} else if now.Sub(g.resolved) < g.c.opts.HeartbeatInterval/2 {
		return nil
	}
	for name, old := range g.topics {
		t, err := g.findTopic(name)
		if err != nil {
			return err
		}
		if t != old && (t == nil || old == nil || t.ID != old.ID || len(t.Shards) != len(old.Shards)) {
			g.topics[name], g.stale = t, true
		}
	}
	g.resolved = now
	return nil
}

// findTopic returns nil for a topic that does not exist, or that is an exclusive queue.
func (g *group) findTopic(name string) (*topic.Topic, error) {
	t, err := g.c.opts.Topics.FindKafka(g.name.namespace, name)
	switch {
	case errtype.Is[*topic.UnknownError](err), errtype.Is[*topic.NameError](err):
		return nil, nil
	case err != nil:
		return nil, &UnavailableError{g.name.group, err}
	case t.Owner != "":
		return nil, nil
	}
	return t, nil
}
