package cli

import (
	"fmt"
	"io"
	"strings"

	"github.com/polylog-broker/polylog/gateway/management/polylog"
	"github.com/polylog-broker/polylog/viewlayer/queue"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

func moveCommand() Command {
	call := apiCall{
		name: "queue move", arguments: "QUEUE...", perform: askMove, print: decoded(printMoved),
		flags: map[string]string{
			"to-group":     "cut the queue over from its AMQP consumers to this Kafka `GROUP`",
			"from-group":   "roll back: AMQP consumers continue at the committed offsets of this `GROUP`",
			"timeout":      "fail if the AMQP consumers or the group's members have not finished after this `DURATION` (default 30s)",
			"topics":       "the comma-separated event `TOPICS` that the group reads instead of the queue, or auto for its paired topics",
			"keep-offsets": "with -topics: keep the committed offsets of a group that already reads the topics",
			"unrouted":     "`ACTION` for unread records that the queue's bindings do not match: skip or copy",
			"unread":       "with -topics: `ACTION` for records that the group has not read before the cutover: keep, skip, or queued (keep those that wait in the queue, which drops its copies)",
			"force":        "move the queue even if a link uses it, or if readers or workers would lose or repeat messages",
			"dry-run":      "show the result without changing anything",
		},
	}
	return Command{
		Name: "move", Summary: "cut a queue over from AMQP consumers to a Kafka consumer group, or roll back", Run: call.run,
		Usage: `polylog move QUEUE... -to-group GROUP | -from-group GROUP [flags]

Cutover: -to-group stops the delivery of new messages, waits for AMQP consumers to settle their
unacknowledged messages, and commits the group's offsets at that point. Start the group's members afterwards.

Rollback: stop the group's members, then use -from-group. AMQP consumers continue at the group's committed
offsets. This works for any group that reads the queue or topic, even without an earlier cutover.
Members that do not subscribe to the queue can keep running.

With -topics, a message routed to both the queue and one of those topics goes only to the group.
The command returns when the queue's consumers have settled the earlier messages. A rollback then
copies the group's unread records into the queue. Repeat the command with more topics to add them.
If the group replaces several queues, name all of them, also in the rollback.

` + needsSecret,
	}
}

// askMove sends the request for a move. All queues after the first go into a parameter, because the
// route has room for only one.
func askMove(r *apiRequest) error {
	queues := r.query["queue"]
	r.query["queue"], r.query["with"] = queues[:1], queues[1:]
	return askAndPrint(r)
}

func printMoved(w io.Writer, m *polylog.Moved) error {
	verb := "is"
	switch {
	case m.Already:
		verb = "is already"
	case m.DryRun:
		verb = "would be"
	}
	var text strings.Builder
	for _, name := range append([]string{m.Queue}, m.With...) {
		if m.ToGroup != "" {
			fmt.Fprintf(&text, "queue %q %s moved to group %q\n", name, verb, m.ToGroup)
		} else if m.TakenOver {
			fmt.Fprintf(&text, "queue %q %s moved from group %q\n", name, verb, m.FromGroup)
		} else {
			fmt.Fprintf(&text, "queue %q %s moved back from group %q\n", name, verb, m.FromGroup)
		}
	}
	printPartitions(&text, "", m.Partitions)
	for _, t := range m.Topics {
		printPartitions(&text, fmt.Sprintf("topic %q, ", t.Name), t.Partitions)
	}
	if m.Topics != nil && m.FromGroup != "" && !m.DryRun {
		fmt.Fprintf(&text, "copied %s to the queue, skipped %d\n", counted(m.Copied, "record"), m.Skipped)
	}
	if unsettled := m.Unsettled.String(); unsettled != "" {
		fmt.Fprintf(&text, "the move would wait for unsettled messages: %s\n", unsettled)
	}
	if m.FromGroup != "" && m.Topics == nil && m.Policy == topic.UntilRead.String() {
		text.WriteString("with ack.policy=until-read the log keeps messages for the group until it reads them or is deleted\n")
	}
	_, err := io.WriteString(w, text.String())
	return err
}

func printPartitions(text *strings.Builder, prefix string, partitions []queue.MovedPartition) {
	for i, p := range partitions {
		fmt.Fprintf(text, "  %spartition %d: continues at offset %d, %d waiting", prefix, i, p.Offset, p.Waiting)
		if p.Previous >= 0 && p.Previous != p.Offset {
			fmt.Fprintf(text, " (the group had committed %d)", p.Previous)
		}
		text.WriteByte('\n')
	}
}
