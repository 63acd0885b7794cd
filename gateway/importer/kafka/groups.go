package kafka

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"slices"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/polylog-broker/polylog/gateway/importer"
	"github.com/polylog-broker/polylog/gateway/migration/importapi"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

type kafkaGroup struct {
	active    bool // the group has members at the source
	isPending bool // an open transaction at the source may still change the group's offsets
	committed kadm.OffsetResponses
	commits   commitWatch
	blocker   string                        // why the group had to wait in the last round, or ""
	written   map[string][]importapi.Offset // the offsets that were last sent to the node, by topic
	refused   map[string][]importapi.Offset // the offsets that the node last refused
	announced bool                          // the operator was told that the group may move
	refusal   string                        // the ongoing refusal that the operator was warned about
	// translated caches the last offsets that needed a search, for partitions being copied back.
	translated map[topicPartition]offsetPair
}

// groupsPerCall bounds the groups of one request to either side.
const groupsPerCall = 200

func (k *Kafka) readGroups(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, 4*importer.AnswerTimeout)
	defer cancel()
	listed, err := k.admin.ListGroups(ctx)
	if err != nil {
		return fromKafka(err, "listing the groups")
	}
	maps.DeleteFunc(k.groups, func(name string, _ *kafkaGroup) bool {
		return listed[name].Group != name || k.IsLeft(groupObject(name))
	})
	var idle, rest []string
	k.shareGroups, k.inventory.listedGroups = nil, map[string]string{}
	for name, g := range listed {
		k.inventory.listedGroups[name] = g.GroupType
		isActive := g.State != "Empty" && g.State != ""
		switch {
		case !k.Groups.Matches(name), k.IsLeft(groupObject(name)):
		case g.GroupType == "share":
			k.WarnOnce("the state of share group %q is not copied", name)
			if isActive {
				k.shareGroups = append(k.shareGroups, name)
			}
		default:
			if g.GroupType == "streams" {
				k.WarnOnce("group %q uses the protocol streams, which is not supported; start it here with group.protocol=classic", name)
			}
			if k.groups[name] == nil {
				k.groups[name] = &kafkaGroup{
					blocker: onTheirWay,
					written: map[string][]importapi.Offset{}, refused: map[string][]importapi.Offset{}, translated: map[topicPartition]offsetPair{},
				}
			}
			k.groups[name].active = isActive
			if !isActive {
				idle = append(idle, name)
			}
		}
	}
	// An offset that an open transaction may still change is returned as an error. It is then fetched
	// again without that check.
	if err := k.readOffsets(kadm.RequireStable(ctx), idle); err != nil {
		return err
	}
	for name, g := range k.groups {
		if g.isPending = hasPending(g.committed); g.isPending && !k.Follow {
			k.WarnOnce("group %q has offsets in an open transaction at the source; copy again when that has ended", name)
		}
		if g.active || g.isPending {
			rest = append(rest, name)
		}
	}
	return k.readOffsets(ctx, rest)
}

// hasPending reports whether an open transaction may change the offsets, which must have been
// fetched with kadm.RequireStable.
func hasPending(offsets kadm.OffsetResponses) (found bool) {
	offsets.Each(func(o kadm.OffsetResponse) { found = found || errors.Is(o.Err, kerr.UnstableOffsetCommit) })
	return found
}

func (k *Kafka) readOffsets(ctx context.Context, names []string) error {
	for some := range slices.Chunk(names, groupsPerCall) {
		fetched := k.admin.FetchManyOffsets(ctx, some...)
		for _, name := range some {
			f := fetched[name]
			k.noteCommits(name, f.Fetched)
			k.groups[name].committed = f.Fetched
			if f.Err == nil || f.Err == kerr.GroupIDNotFound {
				continue
			}
			if err := k.OrLeave(ctx, groupObject(name), fromKafka(f.Err, "reading the offsets of group %q", name)); err != nil {
				return err
			}
			delete(k.groups, name)
		}
	}
	return nil
}

// nameGoneGroups reports the selected groups that have offsets in an imported topic, but that the
// source does not list. It omits groups that have members here, because those are in use.
func (k *Kafka) nameGoneGroups(ctx context.Context) error {
	var here []struct {
		Name, Type string
		Members    int
		Topics     []string
	}
	if err := k.Get(ctx, "/api/polylog/groups/"+url.PathEscape(k.Vhost), &here); err != nil {
		return err
	}
	isImported := func(name string) bool { return k.topics[topic.KafkaName(name)] != nil }
	var idle []string
	for _, g := range here {
		if g.Members == 0 && g.Type != "share" && k.Groups.Matches(g.Name) && slices.ContainsFunc(g.Topics, isImported) {
			idle = append(idle, g.Name)
		}
	}
	if len(idle) == 0 {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, importer.AnswerTimeout)
	defer cancel()
	listed, err := k.admin.ListGroups(ctx)
	if err != nil {
		return fromKafka(err, "listing the groups")
	}
	var gone []string
	for _, name := range idle {
		if _, isThere := listed[name]; !isThere {
			gone = append(gone, fmt.Sprintf("%q", name))
		}
	}
	k.WarnOfOnlyHere("groups", gone)
	return nil
}

// offsetsOf returns a group's offsets in the imported topics. An offset that lies beyond the copied
// records is lowered to their end, and blocker then says why the group must wait. blocker is also
// set if one of the group's topics is not copied, or differs between the sides.
func (k *Kafka) offsetsOf(group string) (all []importapi.Offsets, blocker string) {
	var unchosen []string
	for _, name := range slices.Sorted(maps.Keys(k.groups[group].committed)) {
		t, committed := k.topics[name], k.groups[group].committed[name]
		if t == nil {
			if _, rests := k.resting[name]; rests || k.IsLeft(topicObject(name)) {
				blocker = readsUncopied(name)
				k.WarnOnce("group %q also reads topic '%s', which is not being copied", group, name)
			} else if !k.Topics.Matches(name) {
				blocker, unchosen = readsUncopied(name), append(unchosen, name)
			}
			continue
		}
		if slices.ContainsFunc(t.partitions, func(p *kafkaPartition) bool {
			return p.hasLateRecords(committed[p.index].At)
		}) {
			blocker = lacksLateRecords(name)
			k.WarnOnce("group %q also reads topic '%s', which %s", group, name, importer.WrittenLate)
		}
		if k.keepsDeletedKeys(t) {
			blocker = fmt.Sprintf("it reads topic '%s', in which deleted keys may still exist here", name)
		}
		for _, o := range committed {
			if o.Err != nil || t.state.Source == "" || o.At > 0 && int(o.Partition) >= len(t.state.Ends) {
				blocker = cmp.Or(blocker, onTheirWay)
			}
		}
		in := importapi.Offsets{Group: group, Topic: t.requested.Name}
		for _, p := range t.partitions[:min(len(t.partitions), len(t.state.Ends))] { // a finished topic gains no more partitions
			if o, found := committed[p.index]; found && o.Err == nil && o.At >= 0 {
				here, isExact := k.groups[group].offsetHere(p, o.At)
				in.Offsets = append(in.Offsets, importapi.Offset{Partition: p.index, Offset: here, Metadata: o.Metadata})
				if !isExact {
					blocker = cmp.Or(blocker, onTheirWay)
				}
				if o.At > p.end && (p.back == nil || o.At > p.back.There) { // this round may have written beyond p.end
					k.WarnOnce("group %q has offset %d in %v, which is beyond its end at the source; Polylog uses the end offset", group, o.At, p)
				}
			}
		}
		if len(in.Offsets) > 0 {
			all = append(all, in)
		}
	}
	if len(all) == 0 {
		return nil, cmp.Or(blocker, onTheirWay)
	}
	k.warnOfUnchosen(group, unchosen)
	return all, blocker
}

// warnOfUnchosen warns about a group's topics that are not selected. It never advises selecting a
// topic for -finish while its producers may still be at the source.
func (k *Kafka) warnOfUnchosen(group string, topics []string) {
	var begun, others []string
	for _, name := range topics {
		switch {
		case k.Finish && k.followed[name]:
		case k.Finish && k.isBegun(name):
			begun = append(begun, "'"+name+"'")
		default:
			others = append(others, "'"+name+"'")
		}
	}
	if len(begun) > 0 {
		k.WarnOnce("group %q also reads topics that are still being imported; it may move when their import has copied its offsets: %s", group, importer.SomeOf(begun))
	}
	if len(others) > 0 {
		k.WarnOnce("group %q also reads topics that are not chosen, so its offsets in them are NOT copied; "+
			"choose them too, even if they are finished, before it moves: %s", group, importer.SomeOf(others))
	}
}

// inRange returns the offset at which a group continues here. An offset before the first record is
// raised to it, or an abandoned group would lower the earliest offset that all clients are told.
func (p *kafkaPartition) inRange(offset int64) int64 {
	if starts := p.topic.state.Starts; int(p.index) < len(starts) {
		offset = max(offset, starts[p.index])
	}
	return min(offset, p.next)
}

// announceOffsets names the groups of each topic before its first record is copied. A consumer that
// starts too early then waits for its offsets.
func (k *Kafka) announceOffsets(ctx context.Context) error {
	var all []importapi.Offsets
	for _, t := range k.sortedTopics() {
		if t.state.Source == "" || t.behind() == 0 || slices.ContainsFunc(t.partitions, func(p *kafkaPartition) bool { return p.next > 0 }) {
			continue
		}
		for _, name := range slices.Sorted(maps.Keys(k.groups)) {
			if slices.ContainsFunc(t.partitions, func(p *kafkaPartition) bool { _, found := k.groups[name].committedIn(p); return found }) {
				all = append(all, importapi.Offsets{Group: name, Topic: t.requested.Name})
			}
		}
	}
	for some := range slices.Chunk(all, groupsPerCall) {
		if _, err := k.postOffsets(ctx, some); err != nil { // writeGroups reports the refusals
			return err
		}
	}
	return nil
}

// isBeyondCopy reports whether one of a group's offsets in a topic awaits records from the source.
func (k *Kafka) isBeyondCopy(g *kafkaGroup, in importapi.Offsets) bool {
	t := k.topics[topic.KafkaName(in.Topic)]
	return !t.state.Finished && slices.ContainsFunc(t.partitions, func(p *kafkaPartition) bool {
		at, _ := g.committedIn(p)
		return min(at, p.end) > p.next
	})
}

func (k *Kafka) postOffsets(ctx context.Context, all []importapi.Offsets) (refusals importapi.Refusals, err error) {
	if len(all) == 0 {
		return nil, nil
	}
	if err = k.Post(ctx, k.Vhost, "offsets", all, &refusals); k.Follow && importer.HasStatus(err, http.StatusNotFound) {
		err = errors.New(err.Error()) // a topic was just deleted here, and the next round imports it again
	}
	return refusals, err
}

// writeGroups sends the node the offsets that have changed or that it lacks, and computes each
// group's verdict.
func (k *Kafka) writeGroups(ctx context.Context) error {
	for names := range slices.Chunk(slices.Sorted(maps.Keys(k.groups)), groupsPerCall) {
		var changed []importapi.Offsets
		for _, name := range names {
			g, h := k.groups[name], k.groupsHere[name]
			all, blocker := k.offsetsOf(name)
			g.blocker = k.groupBlocker(g, h, cmp.Or(k.unreadableBlocker(name), blocker))
			runsHere := k.Back && h != nil && (h.Members > 0 || h.isAhead)
			for _, in := range all {
				switch isMissing, isLower := h.compare(in); {
				case runsHere && !isMissing: // the node would refuse, and that needs no warning
				case isMissing && k.isBeyondCopy(g, in): // a lowered offset would end the group's wait too early
					changed = append(changed, importapi.Offsets{Group: name, Topic: in.Topic})
				case !slices.Equal(in.Offsets, g.written[in.Topic]):
					changed, g.announced = append(changed, in), false
				case isMissing:
					changed = append(changed, in)
				case isLower: // writing it again would undo the first half of a reset
					g.blocker = cmp.Or(g.blocker, importapi.IsRewound)
				}
			}
		}
		refusals, err := k.postOffsets(ctx, changed)
		if err != nil {
			return err
		}
		for _, in := range changed {
			reason, g := refusals[in.Group], k.groups[in.Group]
			if reason == "" {
				g.written[in.Topic] = in.Offsets
				k.settle(in)
				continue
			}
			g.blocker = cmp.Or(g.blocker, reason)
			delete(g.written, in.Topic)
			if reason != importapi.HasMembers && reason != importapi.IsFurther && reason != importapi.IsRewound {
				k.Leave(groupObject(in.Group), errors.New(reason))
			} else if k.Back && k.Follow && !slices.Equal(in.Offsets, g.refused[in.Topic]) {
				g.refused[in.Topic] = in.Offsets // a second importer may have stored newer offsets meanwhile
			} else if g.refusal != reason {
				g.refusal = reason
				k.Warn(fmt.Sprintf("the offsets of group %q are not copied: %s", in.Group, reason))
			}
		}
		for _, name := range names {
			g := k.groups[name]
			isReady := g.blocker == "" && (!k.Back || k.migrationBlocker(name) == "")
			if isReady && !g.announced {
				k.announce(name)
			}
			g.announced = isReady
			if refusals[name] == "" {
				g.refusal = ""
			}
		}
	}
	return nil
}

// announce tells the operator where a group can start.
func (k *Kafka) announce(name string) {
	switch h := k.groupsHere[name]; {
	case k.Back && h != nil && len(h.OnlyHere) > 0:
		k.Sayf("group %q has no members, and can start %s", name, h.onlyHere())
	case k.Back:
		k.Sayf("group %q has no members, and can start on either side", name)
	case k.Follow:
		k.Sayf("group %q has no members at the source, and its offsets are here", name)
	}
}
