package group

import (
	"slices"
	"strings"
	"time"

	"github.com/polylog-broker/polylog/internal/errtype"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// A pattern is matched against all topics once, and then only against those that change.

const (
	// offsetsTopic is the one internal topic that patterns match, because they do so in Kafka.
	offsetsTopic = "__consumer_offsets"

	// When more topics have changed than the journal remembers, all are matched again. That takes at
	// most one part in matchingShare of the time.
	matchingShare    = 200
	matchingPauseMax = time.Minute
)

// filter records the pattern version and the permissions from which a member's matched topics were
// chosen.
type filter struct {
	pattern *pattern
	version uint64
	rights  any
}

// match returns a pattern with the topics that it matches now.
func (g *group) match(now time.Time, text string) (*pattern, error) {
	var p *pattern
	if g.managed != nil {
		p = g.patterns[text]
	}
	if p == nil {
		re, err := compilePattern(text)
		if err != nil {
			return nil, err
		}
		p = &pattern{expression: re}
	}
	if err := g.update(now, p); err != nil {
		return nil, &UnavailableError{g.name.group, err}
	}
	return p, nil
}

// update brings a pattern's topics up to date.
func (g *group) update(now time.Time, p *pattern) error {
	changed, position, complete := g.c.opts.Topics.Journal().Since(p.position, g.name.namespace)
	if !complete && now.Before(p.again) {
		return nil
	}
	if !complete {
		all, err := g.c.opts.Topics.List(g.name.namespace)
		if err != nil {
			return err
		}
		p.topics = slices.Clone(slices.DeleteFunc(all, func(t *topic.Topic) bool { return !p.matches(t) }))
		p.again = now.Add(min(matchingShare*g.c.opts.Now().Sub(now), matchingPauseMax))
		p.version++
	}
	for _, name := range changed {
		t, err := g.c.opts.Topics.Find(g.name.namespace, name)
		if err != nil && !errtype.Is[*topic.UnknownError](err) {
			return err
		}
		p.replace(name, t)
	}
	p.position = position
	return nil
}

func (p *pattern) matches(t *topic.Topic) bool {
	return (!t.Internal || t.Name == offsetsTopic) && !t.Hidden && t.Owner == "" && p.expression.MatchString(topic.KafkaName(t.Name))
}

// replace notes the topic that has a name now, which is nil after a deletion.
func (p *pattern) replace(name string, t *topic.Topic) {
	i, had := slices.BinarySearchFunc(p.topics, name, func(t *topic.Topic, name string) int { return strings.Compare(t.Name, name) })
	switch has := t != nil && p.matches(t); {
	case had && has:
		p.topics[i] = t
	case had:
		p.topics = slices.Delete(p.topics, i, i+1)
	case has:
		p.topics = slices.Insert(p.topics, i, t)
	default:
		return
	}
	p.version++
}

// readable returns the names of the matched topics that a member may read.
func (p *pattern) readable(may func(*topic.Topic) bool) (names []string) {
	for _, t := range p.topics {
		if may == nil || may(t) {
			names = append(names, topic.KafkaName(t.Name))
		}
	}
	return names
}

// rematch gives all members the topics that their patterns match now, and reports whether a
// subscription has changed. Otherwise a new topic would go to the member whose heartbeat comes
// first. If that fails for a member, its next heartbeat gets the error.
func (g *group) rematch(now time.Time) (changed bool) {
	for _, p := range g.patterns {
		if g.update(now, p) != nil {
			return false
		}
	}
	for _, m := range g.members {
		p := m.filter.pattern
		if p == nil || m.filter.version == p.version {
			continue
		}
		requested := m.subscribed
		requested.matched = p.readable(m.mayRead)
		if g.admitManaged(m, m.size()-m.subscribed.size()+requested.size()) == nil {
			changed = changed || !requested.equal(&m.subscribed)
			g.subscribe(m, requested)
			m.filter.version = p.version
		}
	}
	return changed
}
