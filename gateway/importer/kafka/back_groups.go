package kafka

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/polylog-broker/polylog/gateway/importer"
	"github.com/polylog-broker/polylog/gateway/migration/importapi"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// With Back, a group's offsets are copied to each broker on which the group has no members, and are
// never lowered. Both brokers' offsets are compared as local offsets.

type groupHere struct {
	importapi.Group
	// settled holds the local offsets that the source is known to have reached. Lower offsets at the
	// source mean that an operator has reset or deleted the group there, which must not be undone.
	settled map[topicPartition]int64
	hasRun  bool   // this process has seen the group with members at Polylog
	isAhead bool   // some of the group's offsets are not copied to the source yet
	blocker string // why the source lacks some of the group's offsets, or ""
	skipped string // why the group may have skipped records here, or ""
	onBoth  int    // consecutive rounds in which the group had members on both brokers
	refusal string // why Kafka rejected the group's offsets in the last round
}

// compare says whether the node lacks one of these offsets, and whether it has a lower one. h is
// nil if the node lacks the group.
func (h *groupHere) compare(want importapi.Offsets) (isMissing, isLower bool) {
	has := map[int32]int64{}
	for i := 0; h != nil && i < len(h.Topics); i++ {
		if in := h.Topics[i]; in.Topic == want.Topic {
			for _, o := range in.Offsets {
				has[o.Partition] = o.Offset
			}
		}
	}
	for _, o := range want.Offsets {
		at, found := has[o.Partition]
		isMissing, isLower = isMissing || !found, isLower || found && at < o.Offset
	}
	return isMissing, isLower
}

func (h *groupHere) onlyHere() string {
	return "only here, because the source does not get these of its topics: " + importer.SomeOf(slices.Clone(h.OnlyHere))
}

type topicPartition struct {
	topic string
	index int32
}

func (p *kafkaPartition) key() topicPartition { return topicPartition{p.topic.name, p.index} }

// searchTime is how often the offsets of an active group are translated by searching Kafka's log.
const searchTime = 30 * time.Second

// offsetHere returns the local offset at which the group continues. If that is not known yet, it
// returns a lower offset, and exact is false.
func (g *kafkaGroup) offsetHere(p *kafkaPartition, there int64) (here int64, exact bool) {
	b := p.back
	// The group may have skipped the first local gaps, and still be at the last offset that is equal
	// on both brokers.
	isBeforeHoles := b != nil && there == b.Equal && b.Here > b.Equal
	switch {
	case b == nil || there <= b.Finish && !isBeforeHoles:
		return p.inRange(there), there <= p.next
	case there <= b.Equal && !isBeforeHoles:
		return there, true
	case there >= b.There && b.unread == 0:
		return b.Here, there == b.There
	}
	if last, known := g.translated[p.key()]; known && last.there <= there {
		return max(last.here, b.Equal), last.there == there
	}
	return b.Equal, false
}

func (g *kafkaGroup) committedIn(p *kafkaPartition) (at int64, found bool) {
	if g == nil {
		return -1, false
	}
	if o, found := g.committed.Lookup(p.topic.name, p.index); found && o.Err == nil && o.At >= 0 {
		return o.At, true
	}
	return -1, false
}

// translateGroups searches for the local offsets that offsetHere cannot compute.
func (k *Kafka) translateGroups(ctx context.Context) error {
	if k.searchesAll = time.Since(k.searched) >= searchTime; k.searchesAll {
		k.searched = time.Now()
	}
	return importer.Each(ctx, importer.Calls, slices.Collect(maps.Values(k.groups)), func(ctx context.Context, g *kafkaGroup) error {
		if g.active && !k.searchesAll {
			return nil
		}
		g.committed.Each(func(o kadm.OffsetResponse) {
			p := k.partition(o.Topic, o.Partition)
			if p == nil || p.back == nil || p.back.unread > 0 || o.Err != nil || o.At >= p.back.There {
				return
			}
			if _, exact := g.offsetHere(p, o.At); exact {
				return
			}
			if here, err := k.searchHere(ctx, p, o.At); err == nil {
				g.translated[p.key()] = offsetPair{o.At, here}
			} else if ctx.Err() == nil {
				k.warnOfWait(p.topic, err)
			}
		})
		return nil
	})
}

func (k *Kafka) partition(name string, index int32) *kafkaPartition {
	if t := k.topics[name]; t != nil && index >= 0 && int(index) < len(t.partitions) {
		return t.partitions[index]
	}
	return nil
}

func (k *Kafka) readGroupsHere(ctx context.Context) error {
	var listed []importapi.Group
	if err := k.Post(ctx, k.Vhost, "back-groups", nil, &listed); err != nil {
		return err
	}
	present := map[string]*groupHere{}
	for _, in := range listed {
		if k.Groups.Matches(in.Name) && !k.IsLeft(groupObject(in.Name)) {
			h := cmp.Or(k.groupsHere[in.Name], &groupHere{settled: map[topicPartition]int64{}})
			h.Group, h.hasRun, present[in.Name] = in, h.hasRun || in.Members > 0, h
		}
	}
	k.groupsHere = present
	return nil
}

// settle records offsets received from the source, so that they are never copied back.
func (k *Kafka) settle(in importapi.Offsets) {
	if !k.Back {
		return
	}
	if k.groupsHere[in.Group] == nil {
		k.groupsHere[in.Group] = &groupHere{settled: map[topicPartition]int64{}}
	}
	for _, o := range in.Offsets {
		k.groupsHere[in.Group].settled[topicPartition{topic.KafkaName(in.Topic), o.Partition}] = o.Offset
	}
}

// sendGroups commits to Kafka the offsets that are ahead at Polylog.
func (k *Kafka) sendGroups(ctx context.Context) error {
	return importer.Each(ctx, importer.Calls, slices.Collect(maps.Values(k.groupsHere)), func(ctx context.Context, h *groupHere) error {
		g := k.groups[h.Name]
		h.onBoth++
		if h.Members == 0 || g == nil || !g.active {
			h.onBoth = 0
		} else if h.onBoth == 2 { // the two sides are read at different times, so one round proves nothing
			k.Warn(fmt.Sprintf("group %q has members on both sides, and each side reads every record; stop one of them", h.Name))
		}
		if g != nil && g.isPending { // Kafka would keep this commit, and drop the transaction's
			return nil
		}
		offsets, pairs := k.offsetsToSend(ctx, g, h)
		h.refusal = ""
		if len(offsets) == 0 {
			return nil
		}
		if err := k.commitThere(ctx, g, h.Name, offsets); err != nil {
			h.isAhead, h.blocker = true, cmp.Or(h.blocker, onTheirWay)
			if importer.IsPermanent(err) && !errors.Is(err, kerr.UnknownMemberID) { // that is Kafka's response for a group with members
				h.refusal, h.blocker = err.Error(), "its offsets are not copied back: "+err.Error()
				k.WarnOnce("the offsets of group %q are not copied back: %v", h.Name, err)
			}
			return nil
		}
		for key, pair := range pairs {
			h.settled[key] = pair.here
			if g != nil {
				g.translated[key] = pair
			}
		}
		return nil
	})
}

// offsetsToSend compares a group's offsets on both sides. g is nil if Kafka lacks the group.
func (k *Kafka) offsetsToSend(ctx context.Context, g *kafkaGroup, h *groupHere) (offsets kadm.Offsets, pairs map[topicPartition]offsetPair) {
	h.isAhead, h.blocker, h.skipped, pairs = false, "", "", map[topicPartition]offsetPair{}
	for _, in := range h.Topics {
		name := topic.KafkaName(in.Topic)
		// Such a topic was deleted at the source, and only a finished topic is still copied back. A topic
		// that this importer does not copy may merely be hidden from its user.
		if !k.atSource[name] && k.isFromSource(name) && k.Topics.Matches(name) {
			if k.states[name].Finished {
				h.OnlyHere = append(h.OnlyHere, in.Topic)
			}
			continue
		}
		for _, o := range in.Offsets {
			p := k.partition(name, o.Partition)
			if p == nil {
				h.blocker = readsUncopied(name)
				continue
			}
			reached, exact := int64(-1), true
			at, found := g.committedIn(p)
			if found {
				reached, exact = g.offsetHere(p, at)
			}
			if h.Members > 0 {
				delete(h.settled, p.key())
			} else if found && exact && reached < o.Offset && !g.active {
				reached = k.passHoles(ctx, g, p, offsetPair{at, reached})
			}
			if reached >= o.Offset || g != nil && g.active {
				h.settled[p.key()] = max(reached, o.Offset)
				continue
			}
			if found && exact && reached < o.Began {
				h.skipped = beganHere(name)
				h.blocker = h.skipped
				k.WarnOnce("the offsets of group %q are not copied back: %s", h.Name, h.blocker)
				continue
			}
			if settled, isKnown := h.settled[p.key()]; isKnown && o.Offset <= settled {
				h.blocker = cmp.Or(h.blocker, "its offsets are higher here than at the source; reset them here too, or let it continue consuming")
				continue
			}
			goal := o.Offset
			if p.back != nil && p.hasLateRecords(at) { // it is safer for a group to repeat records than to skip them
				goal, h.blocker = min(goal, p.back.Equal), lacksLateRecords(name)
			}
			pair, err := k.offsetThere(ctx, p, goal, h.Members == 0 || k.searchesAll)
			if errors.Is(err, errRemovedThere) {
				h.blocker = fmt.Sprintf("the source has removed the records of topic '%s' that it would read next; let it continue consuming here", name)
				k.WarnOnce("the offsets of group %q in topic '%s' are not copied back: %v", h.Name, p.topic.name, err)
			} else if err != nil && ctx.Err() == nil {
				k.warnOfWait(p.topic, err)
			}
			if err != nil || !exact || pair.here < o.Offset {
				h.isAhead, h.blocker = true, cmp.Or(h.blocker, onTheirWay)
			}
			// Once the source had an offset below Began, no later round would advance it.
			if err == nil && exact && pair.there > at && pair.here > reached && pair.here >= min(goal, o.Began) {
				offsets.Add(kadm.Offset{Topic: p.topic.name, Partition: p.index, At: pair.there, LeaderEpoch: -1, Metadata: o.Metadata})
				pairs[p.key()] = pair
				// An earlier process may have copied the local offset before the group was reset.
				if _, isKnown := h.settled[p.key()]; found && !isKnown && !h.hasRun {
					k.WarnOnce("group %q has higher offsets here, and resumes at the source at offset %d of %v instead of %d; "+
						"to repeat a replay, reset it on both sides, here first", h.Name, pair.there, p, at)
				}
			}
		}
	}
	return offsets, pairs
}

// passHoles returns the highest local offset that corresponds to the same position at Kafka. A
// group may have passed gaps here since its offset was sent, and then has nothing new to send.
func (k *Kafka) passHoles(ctx context.Context, g *kafkaGroup, p *kafkaPartition, known offsetPair) int64 {
	if b := p.back; b == nil || b.unread > 0 || known.there < b.Equal || known.there >= b.There {
		return known.here
	}
	if here, err := k.searchHere(ctx, p, known.there); err == nil && here > known.here { // the next round tries again
		known.here = here
		g.translated[p.key()] = known
	}
	return known.here
}

// offsetThere returns the offset at which a group continues at Kafka. The result is lower if the
// records are not copied back yet, or if it would need a search that is not allowed.
func (k *Kafka) offsetThere(ctx context.Context, p *kafkaPartition, here int64, maySearch bool) (offsetPair, error) {
	b := p.back
	switch {
	case b == nil:
		return offsetPair{min(here, p.next), min(here, p.next)}, nil
	case here <= b.Equal || b.unread > 0 || here < b.Here && !maySearch:
		return offsetPair{min(here, b.Equal), min(here, b.Equal)}, nil
	case here >= b.Here:
		return offsetPair{b.There, b.Here}, nil
	}
	there, err := k.searchThere(ctx, p, here)
	return offsetPair{there, here}, err
}

// commitThere commits without a member id, which Kafka rejects for a group that has members. It
// rereads the group's offsets first, because members may have joined and left meanwhile.
func (k *Kafka) commitThere(ctx context.Context, g *kafkaGroup, name string, offsets kadm.Offsets) error {
	ctx, cancel := context.WithTimeout(ctx, importer.AnswerTimeout)
	defer cancel()
	committed, err := k.admin.FetchOffsets(kadm.RequireStable(ctx), name)
	if err != nil && !errors.Is(err, kerr.GroupIDNotFound) {
		return fromKafka(err, "reading its offsets")
	}
	if hasPending(committed) {
		return errors.New("it has offsets in an open transaction at the source")
	}
	if committed == nil {
		committed = kadm.OffsetResponses{}
	}
	for _, o := range offsets.Sorted() {
		if now, found := committed.Lookup(o.Topic, o.Partition); found && now.Err == nil && now.At > o.At {
			return errors.New("it has advanced at the source")
		}
		committed.Add(kadm.OffsetResponse{Offset: o})
	}
	answers, err := k.admin.CommitOffsets(ctx, name, offsets)
	if err = cmp.Or(err, answers.Error()); err != nil {
		return fromKafka(err, "committing them, which needs the Read permission on the group,")
	}
	if g != nil {
		g.committed = committed
	}
	return nil
}
