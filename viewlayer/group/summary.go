package group

import (
	"cmp"
	"maps"
	"slices"
	"strings"
)

// Summary is the stored state of a group, which every node has, whichever node coordinates the
// group. During a rebalance its members are those of the last generation.
type Summary struct {
	Name    string
	Type    Type
	Members []MemberSummary
	Offsets []Bookmark // by topic and partition; the start offsets of a share group
	// Lags counts a share group's unsettled records. It may have settled others after its offsets.
	Lags map[TopicPartition]int64
	// Remembered has the Kafka names of the topics that the group reads even without members.
	Remembered []string
}

// MemberSummary is a member in a Summary.
type MemberSummary struct {
	ClientID, Host string
	Topics         []string // the Kafka names of the topics that a consumer subscribes to
}

// Summaries returns all groups of a namespace, by name.
func (c *Coordinator) Summaries(namespace string) (all []Summary, err error) {
	c.opts.Store.Scan(headPrefix+keyText(namespace), func(key string, value []byte) bool {
		var n groupName
		var s Summary
		if n, _, err = parseName(headPrefix, key); err == nil {
			s, err = c.summarize(n, value)
		}
		all = append(all, s)
		return err == nil
	})
	slices.SortFunc(all, func(a, b Summary) int { return cmp.Compare(a.Name, b.Name) })
	if err == nil {
		err = c.addShareStarts(namespace, all)
	}
	return all, err
}

// SummariesOf returns those of the named groups that exist, in the order of the names. It reads the
// positions of share groups once for all of them.
func (c *Coordinator) SummariesOf(namespace string, groups []string) (all []Summary, err error) {
	for _, group := range groups {
		n := groupName{namespace, group}
		if value, ok := c.opts.Store.Get(n.headKey()); ok {
			s, err := c.summarize(n, value)
			if err != nil {
				return nil, err
			}
			all = append(all, s)
		}
	}
	return all, c.addShareStarts(namespace, all)
}

// EachNameFrom calls f for at most n groups of all namespaces, starting at a position. It returns
// the position of the next group, or "" after the last. The position "" is the first group.
func (c *Coordinator) EachNameFrom(place string, n int, f func(namespace, group string)) string {
	for place = cmp.Or(place, headPrefix); ; n-- {
		key, _, found := c.opts.Store.Seek(place)
		if !found || !strings.HasPrefix(key, headPrefix) {
			return ""
		}
		if n <= 0 {
			return key
		}
		if name, _, err := parseName(headPrefix, key); err == nil { // Summaries reports a damaged key
			f(name.namespace, name.group)
		}
		place = key + "\x00"
	}
}

// Summary returns one group, or a *NotFoundError.
func (c *Coordinator) Summary(namespace, group string) (Summary, error) {
	n := groupName{namespace, group}
	value, ok := c.opts.Store.Get(n.headKey())
	if !ok {
		return Summary{}, &NotFoundError{group}
	}
	s, err := c.summarize(n, value)
	one := []Summary{s}
	if err == nil {
		err = c.addShareStarts(namespace, one)
	}
	return one[0], err
}

// summarize builds a summary, without the offsets of a share group.
func (c *Coordinator) summarize(n groupName, rawHead []byte) (s Summary, err error) {
	h, err := decodeHead(n.headKey(), rawHead)
	if err != nil {
		return s, err
	}
	s.Name, s.Type = n.group, h.kind
	for i := range h.members {
		value, ok := c.opts.Store.Get(n.memberKey(i))
		if !ok {
			break // the member has left since the head was read
		}
		m, err := decodeMember(n.memberKey(i), value)
		if err != nil {
			return s, err
		}
		member := MemberSummary{ClientID: m.clientID, Host: m.host}
		if m.holding != nil {
			member.Topics = m.all()
		} else if h.protocolType == consumerType {
			subscribedTopics(m.metadata(h.protocol), func(name []byte) { member.Topics = append(member.Topics, string(name)) })
		}
		s.Members = append(s.Members, member)
	}
	if h.kind != Share {
		s.Remembered = slices.Sorted(maps.Keys(c.rememberedBy(n)))
		s.Offsets, err = c.storedBookmarks(n)
	}
	return s, err
}
