package kafka

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/polylog-broker/polylog/gateway/importer"
	"github.com/polylog-broker/polylog/gateway/migration/importapi"
)

// A verdict is based on what the last round read from both brokers. The line that announces a
// group, the status and the metrics all use the same verdict
// (docs/internals/kafka-rollback.md#the-verdict).

// stillTime is how long the source's topic must receive no records before its producers count as
// stopped.
const stillTime = 5 * time.Second

const (
	onTheirWay      = "its offsets or records are still being copied"
	hasMembersThere = "it has members at the source; stop them all"
)

func readsUncopied(topic string) string {
	return fmt.Sprintf("it also reads topic '%s', which this command does not copy; include that topic, or fix what its row names", topic)
}

func lacksLateRecords(topic string) string {
	return fmt.Sprintf("it has not read the records that only the source has of topic '%s'; start it there, where it may repeat others", topic)
}

func beganHere(topic string) string {
	return fmt.Sprintf("it began to read topic '%s' here without its offsets from the source, and may have skipped records; "+
		"stop it, and reset it here to the source's offsets", topic)
}

// noteProgress updates the progress after a round has copied. began is a time before that round
// read the source's end offsets.
func (k *Kafka) noteProgress(began time.Time) {
	for _, t := range k.topics {
		var ends int64
		for _, p := range t.partitions {
			ends += p.end
		}
		if ends != t.ends || t.written.IsZero() {
			t.ends, t.written = ends, time.Now()
		}
		if t.flowsBack() || t.state.Source != "" && !slices.ContainsFunc(t.partitions, func(p *kafkaPartition) bool { return p.next < p.stable }) {
			k.histories.noteComplete(t.state, began)
		}
	}
}

// groupBlocker returns why a group must wait, or "". h is nil if the node lacks the group, and
// ofOffsets is the blocker that offsetsOf has found.
func (k *Kafka) groupBlocker(g *kafkaGroup, h *groupHere, ofOffsets string) string {
	switch {
	case g.active:
		return hasMembersThere
	case g.isPending:
		return "an open transaction at the source may move its offsets"
	case h == nil || !k.Back:
		return ofOffsets
	case h.Members > 0:
		return importapi.HasMembers
	case h.IsPending:
		return "an open transaction here may move its offsets"
	case ofOffsets == onTheirWay:
		return cmp.Or(h.blocker, ofOffsets)
	}
	return cmp.Or(ofOffsets, h.blocker)
}

// judgeGroup sets a group's verdict. The row's consumer counts and Trouble must already be set.
func (k *Kafka) judgeGroup(row *importapi.Row) {
	g, h := k.groups[row.Name], k.groupsHere[row.Name]
	row.Verdict = importapi.MustWait
	switch unreadable := k.unreadableBlocker(row.Name); {
	case row.ConsumersThere > 0 && g == nil:
		row.Reason = "it is a share group with members at the source, and its state is not copied"
	case row.ConsumersThere > 0:
		row.Reason = cmp.Or(row.Trouble, hasMembersThere)
	case row.ConsumersHere > 0:
		row.Verdict = importapi.HasMoved
		// The offsets of a group with members reach the source late, and can still change.
		row.BlockRollback("it has members at Polylog; stop them all, and wait for the session timeout of static or killed members")
		if unreadable != "" { // a first member at Polylog must not open the gate for the others
			row.BlockMigration(unreadable)
		} else if h != nil && h.skipped != "" {
			row.BlockMigration(h.skipped)
		}
	case unreadable != "":
		row.Reason = unreadable
	case g != nil && g.isPending:
		row.Reason = g.blocker
	case len(k.committedTopics(row.Name)) == 0 && (h == nil || !h.IsPending && len(h.OnlyHere) == 0):
		row.Verdict, row.Reason = importapi.MayMove, "it has no committed offsets, so auto.offset.reset decides where it starts"
	case (g == nil || len(g.committed) == 0) && len(h.OnlyHere) > 0 && h.blocker == "":
		h.judgeOnlyHere(row)
	case g == nil:
		row.Reason = cmp.Or(h.blocker, onTheirWay)
	case g.blocker != "":
		row.Reason = g.blocker
	case h != nil && len(h.OnlyHere) > 0:
		h.judgeOnlyHere(row)
	default:
		row.Verdict = importapi.MayMove
	}
	if why := k.migrationBlocker(row.Name); why != "" {
		row.BlockMigration(why)
	}
}

// migrationBlocker returns why a group must not start at Polylog despite equal offsets, or "".
func (k *Kafka) migrationBlocker(group string) string {
	return cmp.Or(k.vhostBlocker, k.loginBlocker, k.accessBlocker(group), k.commitBlocker(group))
}

// judgeOnlyHere sets the verdict of an idle group whose topics exist only at Polylog.
func (h *groupHere) judgeOnlyHere(row *importapi.Row) {
	row.Verdict, row.Reason = importapi.MayMove, h.onlyHere()
	row.BlockRollback("it can start " + h.onlyHere())
}

// judgeTopic decides whether a topic's producers may move.
func (k *Kafka) judgeTopic(t *kafkaTopic) (verdict, reason string) {
	has := func(is func(*kafkaPartition) bool) bool { return slices.ContainsFunc(t.partitions, is) }
	switch why := t.trouble(); {
	case why != nil:
		reason = why.Error()
	case has(func(p *kafkaPartition) bool { return p.hasLateRecords(0) }):
		reason = "it " + importer.WrittenLate
	case t.state.Finished:
		return importapi.HasMoved, ""
	case t.oldFormat != nil:
		reason = t.oldFormat.Error()
	case t.flowsBack():
		reason = "it is being reopened"
	case k.keepsDeletedKeys(t):
		reason = missedDeletions.What + importAfresh
	case has(func(p *kafkaPartition) bool { return p.stable < p.end && p.next <= p.stable }):
		reason = "it has an open transaction at the source; stop its producers"
	case t.written.IsZero() || k.readAt.Sub(t.written) < stillTime:
		reason = fmt.Sprintf("it has not been quiet at the source for %v; stop its producers", stillTime)
	case t.state.Source == "" || t.behind() > 0:
		reason = "its records are still being copied"
	default:
		return importapi.MayMove, ""
	}
	return importapi.MustWait, reason
}
