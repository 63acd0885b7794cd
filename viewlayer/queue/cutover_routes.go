package queue

import (
	"fmt"
	"slices"
	"strings"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/viewlayer/internal/cutover"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// IsRollbackMark reports whether a rollback has committed an offset with this metadata. The records
// from that offset on then belong to the queue.
func IsRollbackMark(metadata string) bool { return strings.HasPrefix(metadata, rollbackMarkPrefix) }

// markRolledBack extends the transaction that moves a queue back, so that it marks the group's
// offsets. The group's next commit replaces the mark.
func (m *moves) markRolledBack(t *topic.Topic, txn *logstore.Txn) {
	var marking logstore.Txn
	committed, _, err := m.groups.Committed(t.MovedTo, t)
	// The mark only informs operators, so a group that cannot take it does not stop the move.
	if err == nil && slices.Min(committed) >= 0 && m.commitOffsets(t.MovedTo, t, committed, rollbackMarkPrefix, &marking) == nil {
		extendTxn(txn, marking)
	}
}

// routeProblems reports changes to bindings and pairings that could make a cutover miss messages.
func (v *View) routeProblems(queue *topic.Topic, state *cutover.State, topics []*topic.Topic) (problems []string) {
	if changed := slices.DeleteFunc(state.ChangedRoutes(v.router.RoutesTo(queue, topics)), cutover.Route.IsLate); len(changed) > 0 {
		problems = append(problems, changed[0].Name+" was changed or removed since, so the group or a rollback may miss messages; restore it")
	}
	paired, _ := v.router.PairedTopicsFor(queue)
	for _, t := range paired {
		if t.WarnsOfRoutes() && !slices.ContainsFunc(state.Topics, func(listed cutover.Topic) bool { return listed.ID == t.ID }) {
			problems = append(problems, fmt.Sprintf("the cutover lacks the paired topic %q, which its bindings match; repeat the move with -topics auto", t.Name))
		}
	}
	// A topic needs no binding if all producers use Kafka. Then nothing arrives in the queue.
	q, err := v.queue(queue)
	if err != nil || q.Consumers() > 0 {
		return problems
	}
	waiting, _ := q.Ready() // a deleted queue has none
	for _, t := range topics {
		if waiting > 0 && t.IsRouted() && t.WarnsOfRoutes() && !v.router.IsBound(t) {
			problems = append(problems, fmt.Sprintf("topic %q has no binding, so AMQP messages go to the queue instead of the group", t.Name))
		}
	}
	return problems
}
