package kafka

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/polylog-broker/polylog/gateway/importer"
	"github.com/polylog-broker/polylog/gateway/migration/importapi"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// Kafka hides the topics that a user may not describe, even in a group's offsets, and it forgets a
// group that stops without having committed. So the inventory adds the names from subscriptions and
// ACLs to Kafka's lists, and asks Kafka about each.

// inventory holds the objects of the source beyond those that are copied.
type inventory struct {
	excludedTopics             []string
	listedGroups               map[string]string // the type of each group, whether selected or not
	seenGroups                 map[string]seenGroup
	hiddenTopics, hiddenGroups hiddenNames // the topics include probes
}

// hiddenNames holds the names that the importer's user may not describe. A name is kept during the
// round in which it becomes visible, because that round may have read the offsets before the grant.
type hiddenNames map[string]bool // the value is false in that last round

func (h hiddenNames) has(name string) bool {
	_, found := h[name]
	return found
}

// followedBy returns the next state, given the names that a round has found hidden.
func (h hiddenNames) followedBy(names []string) hiddenNames {
	next := hiddenNames{}
	for name, wasHidden := range h {
		if wasHidden {
			next[name] = false
		}
	}
	for _, name := range names {
		next[name] = true
	}
	return next
}

// seenGroup is a group that has had members at the source.
type seenGroup struct {
	topics []string  // the last known subscriptions
	at     time.Time // when the source last listed the group
}

const (
	// seenTime is how long a group keeps its row after Kafka has forgotten it, and seenMax bounds such
	// rows. Command-line consumers use a new group each time.
	seenTime, seenMax = 24 * time.Hour, 1000
	// probeTopic is the name of a topic that does not exist. Kafka reveals that only to a user who may
	// describe every topic. Appended to an ACL's prefix, it tests access to the topics with that
	// prefix.
	probeTopic = "polylog-import-probe"
)

// recallGroups loads the subscriptions that earlier importers have reported.
func (k *Kafka) recallGroups(reports []importapi.Report) {
	k.inventory.seenGroups = map[string]seenGroup{}
	for _, r := range reports {
		isSameSource := slices.ContainsFunc(items(r.Source), func(address string) bool { return slices.Contains(k.Brokers, address) })
		for _, row := range r.Rows {
			if r.Vhost == k.Vhost && isSameSource && len(row.Subscribed) > 0 {
				k.inventory.seenGroups[row.Name] = seenGroup{row.Subscribed, time.Now()}
			}
		}
	}
}

// noteSubscriptions records the members' subscriptions. Call it after describeMembers.
func (k *Kafka) noteSubscriptions() {
	seen := k.inventory.seenGroups
	for name, m := range k.reported.members {
		g := seen[name]
		if len(m.topics) > 0 { // the subscriptions are not visible during a rebalance
			g.topics = slices.Compact(slices.Sorted(slices.Values(m.topics)))
		}
		seen[name] = g
	}
	var gone []string
	for name, g := range seen {
		if _, isListed := k.inventory.listedGroups[name]; isListed {
			seen[name] = seenGroup{g.topics, time.Now()}
		} else {
			gone = append(gone, name)
		}
	}
	slices.SortFunc(gone, func(a, b string) int { return seen[b].at.Compare(seen[a].at) })
	for i, name := range gone {
		if i >= seenMax || time.Since(seen[name].at) > seenTime {
			delete(seen, name)
		}
	}
}

// knownGroups returns the groups that the source lists, has listed, or has an ACL for.
func (k *Kafka) knownGroups() []string {
	names := slices.AppendSeq(k.acls.groups(), maps.Keys(k.inventory.listedGroups))
	names = slices.AppendSeq(names, maps.Keys(k.inventory.seenGroups))
	slices.Sort(names)
	return slices.Compact(names)
}

// findHidden distinguishes the names that the source hides from those that do not exist.
func (k *Kafka) findHidden(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, importer.AnswerTimeout)
	defer cancel()
	topics := k.acls.topics()
	for name := range k.states {
		if k.isFromSource(name) {
			topics = append(topics, name)
		}
	}
	var unlisted []string
	for _, name := range slices.DeleteFunc(k.knownGroups(), func(name string) bool { return !k.Groups.Matches(name) }) {
		topics = append(topics, k.inventory.seenGroups[name].topics...)
		if _, isListed := k.inventory.listedGroups[name]; !isListed {
			unlisted = append(unlisted, name)
		} else if len(k.topicsOf(name)) == 0 {
			topics = append(topics, probeTopic)
		}
	}
	hiddenTopics, err := k.withoutAbsentTopics(ctx, slices.DeleteFunc(topics, func(name string) bool { return k.atSource[name] }))
	if err != nil {
		return err
	}
	var hiddenGroups []string
	for some := range slices.Chunk(unlisted, groupsPerCall) {
		fetched := k.admin.FetchManyOffsets(ctx, some...)
		for _, name := range some {
			if f, found := fetched[name]; !found || len(f.Fetched) > 0 || f.Err != nil && !errors.Is(f.Err, kerr.GroupIDNotFound) {
				hiddenGroups = append(hiddenGroups, name)
			}
		}
	}
	k.inventory.hiddenTopics = k.inventory.hiddenTopics.followedBy(hiddenTopics)
	k.inventory.hiddenGroups = k.inventory.hiddenGroups.followedBy(hiddenGroups)
	return nil
}

// withoutAbsentTopics takes names that the source has not listed, and removes those that it
// declares absent. Any other response, even a success, can mean a topic that is not copied.
func (k *Kafka) withoutAbsentTopics(ctx context.Context, names []string) ([]string, error) {
	if len(names) == 0 {
		return nil, nil
	}
	req := kmsg.NewPtrMetadataRequest()
	req.AllowAutoTopicCreation = false
	names = slices.Compact(slices.Sorted(slices.Values(names)))
	for _, name := range names {
		req.Topics = append(req.Topics, kmsg.MetadataRequestTopic{Topic: &name})
	}
	res, err := req.RequestWith(ctx, k.client)
	if err != nil {
		return nil, fromKafka(err, "looking for hidden topics")
	}
	isAbsent := map[string]bool{}
	for _, t := range res.Topics {
		if t.Topic != nil {
			isAbsent[*t.Topic] = t.ErrorCode == kerr.UnknownTopicOrPartition.Code || t.ErrorCode == kerr.InvalidTopicException.Code
		}
	}
	return slices.DeleteFunc(names, func(name string) bool { return isAbsent[name] }), nil
}

// committedTopics returns the topics in which a group has offsets on either side.
func (k *Kafka) committedTopics(group string) (names []string) {
	if g := k.groups[group]; g != nil {
		names = slices.Sorted(maps.Keys(g.committed))
	}
	if h := k.groupsHere[group]; h != nil {
		for _, in := range h.Topics {
			names = append(names, topic.KafkaName(in.Topic))
		}
	}
	return names
}

// topicsOf returns the topics that a group is known to read. It may repeat some.
func (k *Kafka) topicsOf(group string) []string {
	return append(k.committedTopics(group), k.inventory.seenGroups[group].topics...)
}

const (
	grantOnTopic = "give the importer's user Read, Write and DescribeConfigs on the topic"
	grantOnGroup = "give the importer's user Read on the group"
	grantOnAll   = "give the importer's user Describe on all topics, or accept the risk with -except-topics " + probeTopic
)

// mayBeChosen reports whether a topic name, or a probe for a prefix, may match the selected topics.
func (k *Kafka) mayBeChosen(name string) bool {
	if name == probeTopic {
		return importer.Pattern{Except: k.Topics.Except}.Matches(name)
	}
	return k.Topics.Matches(name)
}

// warnOfHidden warns about hidden objects in a dry run and in a migration with downtime, which have
// no migration gate.
func (k *Kafka) warnOfHidden(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, importer.AnswerTimeout)
	defer cancel()
	names := slices.DeleteFunc(k.acls.topics(), func(name string) bool { return k.atSource[name] || !k.mayBeChosen(name) })
	names, err := k.withoutAbsentTopics(ctx, names)
	if len(names) == 0 {
		return err
	}
	for i, name := range names {
		names[i] = "'" + strings.Replace(name, probeTopic, "*", 1) + "'"
	}
	k.WarnOnce("ACLs name topics that the importer's user may not describe, and such topics are NOT copied: %s", importer.SomeOf(names))
	return nil
}

// unreadableBlocker returns why a group would miss a topic that its offsets do not show, or "".
func (k *Kafka) unreadableBlocker(group string) string {
	for _, name := range k.topicsOf(group) {
		if k.inventory.hiddenTopics.has(name) {
			return fmt.Sprintf("it reads topic '%s', which the source hides; %s", name, grantOnTopic)
		}
	}
	for _, name := range k.inventory.seenGroups[group].topics {
		if k.atSource[name] && (!k.Topics.Matches(name) || k.isAside(name)) {
			return readsUncopied(name)
		}
	}
	if len(k.inventory.hiddenTopics) == 0 {
		return ""
	}
	for _, name := range k.acls.readableBy(k.acls.usersOf(group, k.topicsOf(group))) {
		switch prefix, isProbe := strings.CutSuffix(name, probeTopic); {
		case !k.inventory.hiddenTopics.has(name), !k.mayBeChosen(name):
		case name == probeTopic:
			return "its user may read all topics, and the source may hide some; " + grantOnAll
		case isProbe:
			return fmt.Sprintf("its user may read all topics that begin with '%s', which the source may hide; "+
				"give the importer's user Describe on that prefix, or match it with -except-topics", prefix)
		default:
			return fmt.Sprintf("its user may read topic '%s', which the source hides; %s, or name it in -except-topics", name, grantOnTopic)
		}
	}
	return ""
}

// omitGroup returns why an idle group without offsets in the copied topics is not migrated. The
// reason is empty if the group gets a verdict like any other.
func (k *Kafka) omitGroup(name string) (reason string, isExcluded bool) {
	kind, isListed := k.inventory.listedGroups[name]
	switch topics := k.topicsOf(name); {
	case !k.Groups.Matches(name):
		return "-groups or -except-groups excludes it; restart the importer with it included", true
	case len(topics) > 0 && !slices.ContainsFunc(topics, k.Topics.Matches):
		return "-topics or -except-topics excludes all its topics; restart the importer with them included", true
	case kind == "share":
		return "the state of a share group is not copied; drain it and delete it at the source, or name it in -except-groups", false
	case k.inventory.hiddenGroups.has(name):
		return "the source does not show its offsets; " + grantOnGroup + ", or name it in -except-groups", false
	case isListed && len(topics) == 0 && len(k.inventory.hiddenTopics) > 0:
		return "it may have offsets in topics that the source hides; give the importer's user Describe on all topics, or name it in -except-groups", false
	}
	return "", false
}

// omissions lists the known objects that have no row in the report.
func (k *Kafka) omissions(rows []importapi.Row) (all []importapi.Omission) {
	hasRow := map[[2]string]bool{}
	for _, row := range rows {
		hasRow[[2]string{row.Kind, row.Name}] = true
	}
	omit := func(kind, name, reason string, isExcluded bool) {
		if !hasRow[[2]string{kind, name}] {
			all = append(all, importapi.Omission{Kind: kind, Vhost: k.Vhost, Name: name, Reason: reason, IsExcluded: isExcluded})
		}
	}
	for _, name := range slices.AppendSeq(slices.Clone(k.inventory.excludedTopics), maps.Keys(k.inventory.hiddenTopics)) {
		switch {
		case strings.HasSuffix(name, probeTopic):
		case k.Topics.Matches(name):
			omit("topic", name, "the source hides it; "+grantOnTopic+", or name it in -except-topics", false)
		default:
			omit("topic", name, "-topics or -except-topics excludes it; restart the importer with it included", true)
		}
	}
	for _, name := range k.knownGroups() {
		reason, isExcluded := k.omitGroup(name)
		omit("group", name, reason, isExcluded)
	}
	return all
}
