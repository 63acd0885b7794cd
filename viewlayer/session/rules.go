package session

import (
	"bytes"
	"fmt"
	"slices"
	"strings"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/keywatch"
	"github.com/polylog-broker/polylog/viewlayer/message"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// Rule stores the publishes that match a filter in a topic of the log, instead of the topic that
// their first level names.
type Rule struct {
	Filter string
	Topic  string
	Key    int // the level that becomes the record key, starting at 1; 0 means the whole MQTT topic
}

// RulesMax limits Options.Rules, because a publish is compared with each rule in turn.
const RulesMax = 100

// Check returns what is wrong with the rule, or nil.
func (r Rule) Check() error {
	levels, name := strings.Count(r.Filter, "/")+1, []byte(r.Topic)
	switch {
	case !IsPlainFilter(r.Filter):
		return fmt.Errorf("filter %q is not a topic filter without $share; %w", r.Filter, ErrFilter)
	case !message.IsMQTTTopic(name) || string(message.HomeOf(name)) != r.Topic:
		return fmt.Errorf("topic %q must have 1 to 255 bytes, no /, + or #, and not begin with $, __ or amq", r.Topic)
	case r.Topic == message.BridgeTopic || r.Topic == message.OtherTopic:
		return fmt.Errorf("topic %q is internal to the broker", r.Topic)
	case r.Key < 0 || r.Key > LevelsMax || r.Key > levels && !strings.HasSuffix(r.Filter, "#"):
		return fmt.Errorf("key is level %d, but filter %q has the levels 1 to %d", r.Key, r.Filter, levels)
	}
	return nil
}

// Covers reports whether the rule matches every publish that another rule matches.
func (r Rule) Covers(other Rule) bool { return covers(r.Filter, other.Filter) }

func (r *Rule) fields(c *codec) {
	text(c, &r.Filter)
	text(c, &r.Topic)
	key := uint64(r.Key)
	number(c, &key)
	if c.reading {
		r.Key = int(key)
	}
}

// ruleSet is a snapshot of the rules in the log. It is immutable once it is in use.
type ruleSet struct {
	current []Rule
	// known holds every rule that was ever active. Sessions keep reading their topics, which may have
	// a backlog.
	known []Rule
	// starts is where the shards ended when a rule first named their topic. A session that reaches
	// a shard only through a rule has nothing to read before that offset.
	starts positions
	raw    []byte // nil if the log has never had rules
}

func (rs *ruleSet) fields(c *codec) {
	list(c, &rs.current, func(c *codec, r *Rule) { r.fields(c) })
	list(c, &rs.known, func(c *codec, r *Rule) { r.fields(c) })
	rs.starts.fields(c)
}

// names reports whether any rule, present or former, stores publishes in a topic.
func (rs *ruleSet) names(topic string) bool {
	return slices.ContainsFunc(rs.known, func(r Rule) bool { return r.Topic == topic })
}

// homes returns the filter's home, and the other topics in which rules have stored its messages.
func (rs *ruleSet) homes(f filter) []string {
	homes := []string{f.home()}
	for _, r := range rs.known {
		if homes[0] != anyHome && !slices.Contains(homes, r.Topic) && overlaps(r.Filter, f.pattern) {
			homes = append(homes, r.Topic)
		}
	}
	return homes
}

func (v *View) rules() (*ruleSet, error) {
	raw, ok := v.store.Get(rulesKey)
	if last := v.lastRules.Load(); !ok || bytes.Equal(raw, last.raw) {
		return last, nil
	}
	v.readingRules.Lock() // so that older rules never replace newer ones
	defer v.readingRules.Unlock()
	if raw, _ = v.store.Get(rulesKey); bytes.Equal(raw, v.lastRules.Load().raw) {
		return v.lastRules.Load(), nil
	}
	rs := &ruleSet{raw: raw}
	if err := decode(raw, rs); err != nil {
		return nil, fmt.Errorf("mqtt.rules: %w", err)
	}
	v.lastRules.Store(rs)
	return rs, nil
}

// storeRules writes this node's configured rules to the log.
func (v *View) storeRules() error {
	old, err := v.rules()
	if err != nil || slices.Equal(old.current, v.opts.Rules) {
		return err
	}
	rs, err := v.nextRules(old)
	if err == nil {
		err = v.commit(logstore.Txn{
			If: []logstore.Condition{logstore.KeyUnchanged(rulesKey, old.raw)},
			Do: []logstore.Op{logstore.Put(rulesKey, encode(rs))},
		})
	}
	if err == nil {
		v.opts.log.Infof("mqtt.rules have changed: %d are in effect", len(rs.current))
	}
	if err = unlessConflict(err); err == nil {
		_, err = v.rules()
	}
	return err
}

func (v *View) nextRules(old *ruleSet) (*ruleSet, error) {
	rs := &ruleSet{current: v.opts.Rules, known: slices.Clone(old.known)}
	for _, r := range rs.current {
		r.Key = 0
		if !slices.Contains(rs.known, r) {
			rs.known = append(rs.known, r)
		}
	}
	topics, err := v.topics.All()
	topics = slices.DeleteFunc(topics, func(t *topic.Topic) bool { return !rs.names(t.Name) })
	for t, end := range v.ends(topics) {
		if old.names(t.Name) {
			end.offset = old.starts[end.shard]
		}
		if end.offset > 0 {
			rs.starts.set(end.shard, end.offset)
		}
	}
	return rs, err
}

// rulesForPublish returns rules that may be slightly stale. That is harmless, because sessions also
// read the topics of former rules.
func (v *View) rulesForPublish() (*ruleSet, error) {
	if v.lastRules.Load().raw == nil && len(v.opts.Rules) > 0 {
		// A new cluster accepts publishes before its leader has stored the rules.
		if rs, err := v.rules(); err != nil || rs.raw != nil {
			return rs, err
		}
		if err := v.storeRules(); err != nil {
			return nil, err
		}
	}
	return v.lastRules.Load(), nil
}

// followRules lets this node's sessions and groups read the topics of new rules.
func (v *View) followRules() {
	keywatch.Follow(v.ctx, v.store, rulesKey, nil, func(logstore.Event) { v.rulesChanged() })
}

func (v *View) rulesChanged() {
	if _, err := v.rules(); err != nil {
		v.opts.log.Errorf("%v", err)
	}
	for _, s := range v.sessions() {
		s.mu.Lock()
		if s.loaded && !s.closed {
			if err := s.applyRules(); err != nil {
				s.sink.Disconnect(err)
			}
			s.wake()
		}
		s.mu.Unlock()
	}
	v.mu.RLock()
	defer v.mu.RUnlock()
	for _, g := range v.groups {
		g.noteOutdated()
	}
}

// applyRules opens cursors in the topics that new rules add to the session's filters. The caller
// holds s.mu.
func (s *Session) applyRules() error {
	rs, err := s.v.rules()
	if err != nil || rs == s.rules {
		return err
	}
	s.rules = rs
	for _, sub := range s.subscriptions {
		if sub.share != "" {
			continue
		}
		added := slices.DeleteFunc(rs.homes(sub.filter), func(h string) bool { return slices.Contains(sub.homes, h) })
		sub.homes = append(sub.homes, added...)
		s.addHomes(added)
		topics, err := s.v.reached(s.id.namespace(), added)
		if err != nil {
			return err
		}
		for t, end := range s.v.ends(topics) {
			s.openCursor(t, end.shard, s.startIn(t, end.shard), 0)
		}
	}
	return nil
}

// startIn returns where the session begins in a shard in which it has had no cursor.
func (s *Session) startIn(t *topic.Topic, sh logstore.Shard) int64 {
	start := s.rules.starts[sh]
	if start == 0 {
		return 0
	}
	for _, sub := range s.subscriptions {
		if sub.share == "" && reaches(sub.home, t) {
			return 0
		}
	}
	return start
}
