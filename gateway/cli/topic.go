package cli

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/polylog-broker/polylog/gateway/management/polylog"
	"github.com/polylog-broker/polylog/gateway/management/stats"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

func topicCommand() Command {
	return Command{
		Name:    "topic",
		Summary: "manage topics, their settings and their bindings",
		Usage:   "polylog topic COMMAND [flags] TOPIC\n\nThese commands also work on queues.\n" + needsSecret,
		Run: func(ctx context.Context, env Env, args []string) int {
			return Dispatch(ctx, env, topicCommands(), args)
		},
	}
}

var showTopicCall = apiCall{
	name: "topic show", arguments: "TOPIC", summary: "show a topic's settings and its AMQP, Kafka and MQTT consumers",
	about: "Shows a topic's settings, bindings, queue depth, consumer lag, MQTT sessions and message outcomes.",
	print: decoded(printShown),
}

var deleteTopicCall = apiCall{
	name: "topic delete", arguments: "TOPIC", summary: "delete a topic and its messages",
	about: "Deletes a topic or queue with its messages, bindings and committed offsets.", print: decoded(printTopicDeleted),
	flags: map[string]string{
		"if-empty": "delete only an empty queue that is unused or cut over",
		"dry-run":  "show the effects, and delete nothing",
	},
}

func topicCommands() []Command {
	argument := map[string]string{"argument": "a binding argument, as `NAME=TEXT`; may be repeated"}
	return []Command{
		apiCall{
			name: "topic list", columns: "name,kind,partitions,ack_policy,records,settings",
			summary: "list topics and queues", print: decoded(printTopics),
			about: "Lists the topics and queues in a vhost, with the number of stored records.",
		}.command(),
		showTopicCall.command(),
		apiCall{
			name: "topic create", arguments: "TOPIC [SETTING=VALUE]...", summary: "create a topic",
			about: "Creates a topic as a Kafka client would. The default ack.policy is retain.",
			print: printChanged("created"), perform: createTopic,
			flags: map[string]string{
				"partitions": "the `NUMBER` of partitions (default 1)",
				ifNotExists:  "accept an existing topic with these settings",
			},
		}.command(),
		apiCall{
			name: "topic set", arguments: "TOPIC [SETTING=VALUE]...", summary: "change settings or add partitions",
			about: "Changes a topic or queue without interrupting its clients. Lowering retention or changing ack.policy\n" +
				"can delete records immediately, so check with -dry-run first.",
			print: printTopicSet,
			flags: map[string]string{
				"dry-run":    "validate the change and count the records it would delete, without applying it",
				"partitions": "increase the partition count to `NUMBER`",
				"reset":      "reset a `SETTING` to its default; may be repeated",
			},
		}.command(),
		apiCall{
			name: "topic bind", arguments: "TOPIC EXCHANGE [KEY]", summary: "bind a topic to an exchange",
			about: "Binds the topic to the exchange, so that it receives the messages that match KEY.", flags: argument, print: printLine("bound"),
		}.command(),
		apiCall{
			name: "topic unbind", arguments: "TOPIC EXCHANGE [KEY]", summary: "remove a binding",
			about: "Removes the binding with this key and these arguments.", flags: argument, print: printLine("unbound"),
		}.command(),
		deleteTopicCall.command(),
		tailCall.command(),
	}
}

const ifNotExists = "if-not-exists"

// createTopic handles -if-not-exists itself, so that the flag also works with older brokers.
func createTopic(r *apiRequest) error {
	mayExist := r.query.Get(ifNotExists) == "true"
	r.query.Del(ifNotExists)
	if !mayExist {
		return askAndPrint(r)
	}
	show := *r
	show.call, show.query = &showTopicCall, maps.Clone(r.query)
	maps.DeleteFunc(show.query, func(name string, _ []string) bool { return name != "vhost" && name != "topic" })
	var t polylog.Topic
	if answer, err := show.ask(); err != nil || decode(answer, &t) != nil {
		return askAndPrint(r) // this creates the topic, or fails for the same reason
	}
	differs := func(setting string) bool {
		name, value, _ := strings.Cut(setting, "=")
		if name == "ack.policy" {
			return t.AckPolicy != value
		}
		return t.Settings[name] != value
	}
	if n := r.query.Get("partitions"); n != "" && n != strconv.Itoa(t.Partitions) || slices.ContainsFunc(r.query["setting"], differs) {
		return fmt.Errorf("it exists with other settings: %s", headline(&t))
	}
	if r.asJSON {
		return json.NewEncoder(r.Stdout).Encode(t)
	}
	_, err := fmt.Fprintln(r.Stdout, "found", headline(&t))
	return err
}

func printTopics(w io.Writer, list *polylog.Topics) error {
	rows := [][]any{{"NAME", "KIND", "PARTITIONS", "ACK POLICY", "RECORDS"}}
	for _, t := range list.Topics {
		rows = append(rows, []any{word(t.Name), t.Kind, t.Partitions, t.AckPolicy, t.Records})
	}
	return printRows(w, rows)
}

func headline(t *polylog.Topic) string {
	items := []string{counted(t.Partitions, "partition"), "ack.policy=" + t.AckPolicy}
	for _, name := range slices.Sorted(maps.Keys(t.Settings)) {
		if name != "ack.policy" {
			items = append(items, name+"="+word(t.Settings[name]))
		}
	}
	return fmt.Sprintf("%s %s: %s", t.Kind, word(t.Name), strings.Join(items, ", "))
}

func printChanged(verb string) func(io.Writer, []byte) error {
	return decoded(func(w io.Writer, t *polylog.Topic) error {
		_, err := fmt.Fprintln(w, verb, headline(t))
		return err
	})
}

func printTopicSet(w io.Writer, answer []byte) error {
	var p polylog.ChangePreview
	if err := decode(answer, &p); err != nil || !p.DryRun {
		return printChanged("changed")(w, answer)
	}
	unread := ""
	if p.WouldDeleteUnread > 0 {
		unread = fmt.Sprintf(", including %s not yet read by a consumer group or MQTT session", thousands(p.WouldDeleteUnread))
	}
	_, err := fmt.Fprintf(w, "would change %s\nwould delete %s of %s%s\n", headline(&p.Topic), thousands(p.WouldDelete), counted(p.Records, "record"), unread)
	return err
}

func printTopicDeleted(w io.Writer, p *polylog.ChangePreview) error {
	if !p.DryRun {
		return printDeleted(w, &p.Topic)
	}
	_, err := fmt.Fprintf(w, "would delete %s %s with %s\n", p.Kind, word(p.Name), counted(p.Records, "record"))
	return err
}

func printDeleted(w io.Writer, t *polylog.Topic) error {
	_, err := fmt.Fprintf(w, "deleted %s %s with %s\n", t.Kind, word(t.Name), counted(t.Records, "record"))
	return err
}

func printShown(w io.Writer, s *polylog.Shown) error {
	rows := [][]any{{headline(&s.Topic)}}
	row := func(view, text string) { rows = append(rows, []any{"  " + view, text}) }
	if arguments := tableText(s.Arguments); arguments != "" {
		row("declared", arguments)
	}
	for _, b := range s.Bindings {
		row("bound", strings.TrimSpace(fmt.Sprintf("to %s with key %q %s", word(b.Exchange), b.Key, tableText(b.Arguments))))
	}
	row("log", counted(s.Records, "record"))
	if s.Automatic {
		row("policy", "automatic: until-read while Kafka or MQTT clients read the queue, otherwise delete")
	}
	if r := s.Slowest; r != nil {
		row("kept", fmt.Sprintf("%s for the slowest reader, %s", counted(r.Records, "acknowledged record"), readerName(r)))
	} else if q := s.Queue; q != nil && s.AckPolicy == topic.UntilRead.String() && s.Records > q.Ready+q.Unacknowledged+q.Delayed {
		kept := s.Records - q.Ready - q.Unacknowledged - q.Delayed
		row("kept", counted(kept, "acknowledged record")+" for group.replay_window, in case a consumer starts late or goes back")
	}
	if s.Remote != nil {
		row("bucket", remoteText(s.Remote))
	}
	for _, text := range writtenTexts(&s.Account) {
		row("written", text)
	}
	if s.Queue != nil {
		row("AMQP", queueText(s.Queue))
	}
	if s.KafkaName != s.Name {
		row("Kafka", "named "+s.KafkaName)
	}
	for _, g := range s.Groups {
		row("Kafka", fmt.Sprintf("group %s: lag %d, %s", word(g.Name), g.Lag, counted(g.Members, "member"))+missedText(g.Missed))
	}
	if len(s.Groups) == 0 {
		row("Kafka", "no groups")
	}
	row("MQTT", counted(s.Sessions, "session"))
	if len(s.Returns) > 0 {
		row("returned", returnsText(s.Returns))
	}
	for _, e := range s.Ends {
		row("ended", endText(e))
	}
	for _, m := range s.Misses {
		row("missed", counted(m.Messages, "message")+" by "+cmp.Or(readerTexts[m.Reader], word(m.Reader)))
	}
	if len(s.Returns)+len(s.Ends)+len(s.Misses)+len(s.Written) > 0 && s.CountedSince > 0 {
		row("", "counted since "+timeInUTC(s.CountedSince))
	}
	if len(s.Groupless) > 0 {
		row("warning", "acknowledged messages wait at most for group.replay_window for Kafka consumers without a group: "+words(s.Groupless))
		row("", "to keep them until retention ends, set ack.policy=retain")
	}
	return printRows(w, rows)
}

func readerName(r *polylog.Slowest) string {
	if r.Name == "" {
		return r.Kind + " (hidden)"
	}
	return r.Kind + " " + word(r.Name)
}

var readerTexts = map[string]string{
	topic.MissKafka: "Kafka consumers", topic.MissGroup: "consumer groups", topic.MissShare: "share groups",
	topic.MissMQTT: "MQTT sessions", topic.MissStream: "consumers of the stream",
}

// returnsText formats the reasons for requeues, most frequent first.
func returnsText(returns map[string]int64) string {
	reasons := slices.Sorted(maps.Keys(returns))
	slices.SortStableFunc(reasons, func(a, b string) int { return cmp.Compare(returns[b], returns[a]) })
	var total int64
	for i, reason := range reasons {
		total += returns[reason]
		reasons[i] = fmt.Sprintf("%d %s", returns[reason], strings.ReplaceAll(word(reason), "_", " "))
	}
	return counted(total, "message") + ": " + strings.Join(reasons, ", ")
}

func endText(e stats.End) string {
	return fmt.Sprintf("%s: %s, %s", counted(e.Messages, "message"), word(e.Reason), word(e.Outcome))
}

func remoteText(r *polylog.Remote) string {
	text := "no records"
	if r.Records > 0 {
		text = fmt.Sprintf("%s, %s in %s", counted(r.Records, "record"), inBytes(r.Bytes-r.PackedBytes), counted(r.Objects, "object")) + inPacks(r.PackedBytes)
	}
	text += "; " + inBytes(r.LocalBytes) + " local"
	if r.StaysLocal != "" {
		text += "; no records move, because " + r.StaysLocal
	}
	if r.NotDirect != "" {
		text += "; no writes are direct, because " + r.NotDirect
	}
	return text
}

func queueText(q *polylog.Queue) string {
	text := fmt.Sprintf("%d ready, %d unacknowledged, %s", q.Ready, q.Unacknowledged, counted(q.Consumers, "consumer"))
	if q.Delayed > 0 {
		text += fmt.Sprintf(", %d waiting for a retry", q.Delayed)
	}
	if q.Cutover != nil {
		text += "; cut over to group " + word(q.Cutover.Group) + " with the topics " + word(strings.Join(q.Cutover.Topics, ","))
	}
	switch {
	case q.MovedTo != "":
		text += "; moved to group " + word(q.MovedTo)
	case q.Paused:
		text += "; paused"
	}
	return text
}

// tableText returns a field table as JSON, or "" if it is empty.
func tableText(table any) string {
	text, err := json.Marshal(table)
	if err != nil || string(text) == "{}" {
		return ""
	}
	return string(text)
}
