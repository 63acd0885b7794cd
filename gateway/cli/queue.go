package cli

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"time"

	"github.com/polylog-broker/polylog/gateway/management/polylog"
	"github.com/polylog-broker/polylog/viewlayer/queue"
)

func queueCommand() Command {
	return Command{
		Name:    "queue",
		Summary: "manage queues; inspect, redrive, replay and purge messages",
		Usage:   "polylog queue COMMAND [flags] [QUEUE]\n\n" + needsSecret,
		Run: func(ctx context.Context, env Env, args []string) int {
			return Dispatch(ctx, env, queueCommands(), args)
		},
	}
}

func queueCommands() []Command {
	partition := map[string]string{"partition": "the message's partition `NUMBER`, if the queue has several partitions"}
	letters := map[string]string{
		"count": "select at most `N` dead letters", "origin": "select only dead letters from this `QUEUE`",
		"reason": "select only this dead-letter `REASON`: rejected, expired, maxlen, delivery_limit, or an x-undelivered-reason",
		"offset": "select only the dead letter at this `OFFSET`", "partition": partition["partition"],
	}
	return []Command{
		apiCall{
			name: "queue list", summary: "list queues with their depth, consumers and Kafka lag", define: listQueues,
			about: "Lists queues and streams, with counts for the whole cluster. DELAYED counts messages waiting for a retry.\n" +
				"KAFKA LAG is the lag of the slowest consumer group, including the group of a cutover.\n" +
				"This command does not accept http.secret.",
		}.command(),
		asQueueCommand(showTopicCall, "show a queue's settings, bindings and consumers"),
		apiCall{
			name: "queue create", arguments: "QUEUE", summary: "declare a durable queue", define: createQueue,
			about: "Declares a durable queue, or checks that it exists with the same arguments. A value that looks like an\n" +
				"integer or a boolean is sent as one, unless it is in double quotes. This command does not accept http.secret.",
		}.command(),
		deleteQueueCommand(),
		apiCall{
			name: "queue peek", arguments: "QUEUE", summary: "show ready messages and their offsets", print: decoded(printPeeked),
			about: "Shows the first ready messages without consuming them. This does not count as a delivery.",
			flags: map[string]string{
				"count": "show at most `N` messages (default 10)", "bytes": "show at most `N` bytes of a body (default 1024)",
				"partition": "show only this partition `NUMBER`", "offset": "start at this `OFFSET`",
			},
		}.command(),
		apiCall{
			name: "queue redrive", arguments: "QUEUE", summary: "return dead letters to their original queues", print: decoded(printRedriven),
			about: "Returns each dead letter in QUEUE to the queue that last dead-lettered it. Other messages are skipped.\n" +
				"Messages in __undelivered are sent to their intended destination.\n" +
				"Exits with status 1 if a dead letter remains because its queue is full or missing.",
			flags: letters,
		}.command(),
		apiCall{
			name: "queue drop-letters", arguments: "QUEUE", summary: "delete dead letters", print: decoded(printDropped),
			about: "Deletes the ready dead letters in QUEUE without confirmation. Other messages are skipped.\n" +
				"Jobs that only passed through a delay queue are also skipped, unless -origin or -offset selects them.",
			flags: letters,
		}.command(),
		apiCall{
			name: "queue replay", arguments: "QUEUE OFFSET", summary: "redeliver a settled message that is still retained",
			about: "Makes a settled message ready again at its original offset.", flags: partition, print: printLine("the message is ready again"),
		}.command(),
		apiCall{
			name: "queue drop", arguments: "QUEUE OFFSET", summary: "delete one ready message",
			about: "Deletes a ready message without dead-lettering it.", flags: partition, print: printLine("the message was dropped"),
		}.command(),
		apiCall{
			name: "queue purge", arguments: "QUEUE", summary: "delete all waiting messages", print: decoded(printPurged),
			about: "Deletes ready messages, messages waiting for a retry, parked dead letters, and the queue's\n" +
				"messages in __undelivered, without confirmation.\n" +
				"Unacknowledged messages and messages delayed with x-delay are kept.",
			flags: map[string]string{"dry-run": "count the messages without deleting them"},
		}.command(),
		apiCall{
			name: "queue pause", arguments: "QUEUE", summary: "stop delivering new messages", print: decoded(printPaused),
			about: "Stops delivering new messages on all nodes. The pause survives restarts. Consumers stay connected and\n" +
				"can finish their unacknowledged and requeued messages. Publishing is not affected.",
		}.command(),
		apiCall{
			name: "queue resume", arguments: "QUEUE", summary: "resume delivery", print: decoded(printPaused),
			about: "Resumes delivery from a paused queue.",
		}.command(),
	}
}

// printPeeked prints peeked messages. It quotes everything that a publisher wrote, so that a
// message cannot control the terminal.
func printPeeked(w io.Writer, peeked *polylog.Peeked) error {
	for _, m := range peeked.Messages {
		properties, err := json.Marshal(m.Properties)
		if err != nil {
			return err
		}
		fmt.Fprintf(w, "partition %d, offset %d, %s, exchange %q, routing key %q\n  properties: %s\n  body (%d bytes, %s): %q\n",
			m.Partition, m.Offset, time.UnixMilli(m.Time).UTC().Format(time.RFC3339), m.Exchange, m.RoutingKey,
			properties, m.BodyBytes, m.BodyEncoding, m.Body)
	}
	rest := "no more are ready"
	if peeked.More {
		rest = "more are ready"
	}
	_, err := fmt.Fprintf(w, "%d shown, %s\n", len(peeked.Messages), rest)
	return err
}

func printRedriven(w io.Writer, r *queue.Redriven) error {
	_, err := fmt.Fprintf(w, "moved %d; passed over %d from other queues and %d without an origin\n", r.Moved, r.OtherOrigin, r.NoOrigin)
	if r.Invalid > 0 {
		return fmt.Errorf("%d messages were not moved because they fail their queue's schema "+
			"validation, %d because the queue is full, and %d because it is gone",
			r.Invalid, r.OriginFull, r.OriginGone)
	}
	if r.OriginFull+r.OriginGone > 0 {
		return fmt.Errorf("%d messages were not moved because their queue is full, and %d because it is gone", r.OriginFull, r.OriginGone)
	}
	return err
}

func printDropped(w io.Writer, d *struct{ Dropped int64 }) error {
	_, err := fmt.Fprintln(w, "dropped", counted(d.Dropped, "dead letter"))
	return err
}

func printPurged(w io.Writer, p *polylog.Purged) error {
	verb, what := "purged", counted(p.Purged, "message")
	if p.DryRun {
		verb = "would purge"
	}
	if p.Parked > 0 {
		what += " and " + counted(p.Parked, "parked dead letter")
	}
	if p.Undelivered > 0 {
		what += " and " + counted(p.Undelivered, "message") + " kept in __undelivered"
	}
	_, err := fmt.Fprintln(w, verb, what)
	return err
}

func printPaused(w io.Writer, p *polylog.Paused) error {
	text := fmt.Sprintf("queue %q is not paused any more\n", p.Queue)
	if p.Paused {
		text = fmt.Sprintf("queue %q is paused\n", p.Queue)
	}
	if unsettled := p.Unsettled.String(); unsettled != "" {
		text += "unsettled messages: " + unsettled + "\n"
	}
	_, err := io.WriteString(w, text)
	return err
}
