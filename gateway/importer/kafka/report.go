package kafka

import (
	"cmp"
	"context"
	"fmt"
	"hash/crc32"
	"maps"
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/polylog-broker/polylog/gateway/importer"
	"github.com/polylog-broker/polylog/gateway/migration/importapi"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// kafkaReport holds the migration status that a job with Back last sent to the node.
type kafkaReport struct {
	sent      importapi.Report
	sentAt    time.Time
	members   map[string]*members // the members at the source, by group
	described time.Time
}

// report sends the migration's status to the node. failure is the last round's error, or nil.
func (k *Kafka) report(ctx context.Context, failure error) {
	r := k.newReport(failure)
	since := time.Since(k.reported.sentAt)
	if since < importer.RoundTime || since < importapi.ReportEvery/2 && reflect.DeepEqual(r, k.reported.sent) {
		return
	}
	k.readReports(ctx) // a second importer may have reported a loss, and this report replaces its report
	r = k.newReport(failure)
	k.reported.sent, k.reported.sentAt = r, time.Now()
	r.ReadMillis = k.readAge()
	_ = k.Post(ctx, k.Vhost, "report", r, nil) // the rounds already report an unreachable node
}

// reportEnd tells the node that the migration is over, if nothing needs the importer any more.
func (k *Kafka) reportEnd(ctx context.Context) {
	r := k.newReport(nil)
	r.Ended = !slices.ContainsFunc(r.Rows, func(row importapi.Row) bool {
		return row.ConsumersThere > 0 || row.Waiting > 0 || row.Flow == importapi.FlowsHere
	})
	for i := range r.Rows {
		r.Rows[i].Withhold("the import has stopped")
	}
	r.ReadMillis = k.readAge()
	_ = k.Post(ctx, k.Vhost, "report", r, nil) // the job's result does not depend on it
}

// readAge returns the milliseconds since the last successful round began, or 0 if there was none.
func (k *Kafka) readAge() int64 {
	if k.readAt.IsZero() {
		return 0
	}
	return time.Since(k.readAt).Milliseconds() + 1
}

func (k *Kafka) newReport(failure error) importapi.Report {
	r := importapi.Report{Kind: importapi.KindKafka, Source: strings.Join(k.Brokers, ","), SourceID: k.cluster, LookMillis: importer.RoundTime.Milliseconds()}
	r.Job, r.Topics = crc32.ChecksumIEEE(fmt.Appendln(nil, k.cluster, k.Topics.Only, k.Topics.Except)), &k.Topics
	topics, clients := map[string]*importapi.Row{}, map[importapi.Client]int{}
	for name, t := range k.topics {
		topics[name] = k.topicRow(t, failure)
	}
	for name := range k.states {
		if k.atSource != nil && !k.atSource[name] && k.isBegun(name) && k.Topics.Matches(name) && !k.inventory.hiddenTopics.has(name) {
			topics[name] = &importapi.Row{Kind: "topic", Name: name, Trouble: "it " + errGone.Error()}
		}
	}
	for name, rest := range k.resting {
		topics[name] = &importapi.Row{Kind: "topic", Name: name, Trouble: rest.why.Error()}
	}
	var groups []importapi.Row
	for _, row := range k.leftRows() {
		if row.Kind == "group" {
			groups = append(groups, row)
		} else if t := topics[row.Name]; t == nil {
			topics[row.Name] = &row
		}
	}
	for _, name := range k.reportedGroups() {
		if k.IsLeft(groupObject(name)) {
			continue
		}
		row, reads := importapi.Row{Kind: "group", Name: name}, map[string]bool{}
		if g := k.groups[name]; g != nil {
			for t := range g.committed {
				reads[t] = true
			}
		}
		if g := k.groups[name]; g != nil && g.active || slices.Contains(k.shareGroups, name) {
			m := cmp.Or(k.reported.members[name], new(members))
			row.ConsumersThere, row.Flow = int64(max(len(m.clients), 1)), importapi.FlowsHere
			for _, c := range m.clients {
				clients[c]++
			}
			for _, t := range m.topics {
				reads[t] = true
			}
		}
		if h := k.groupsHere[name]; h != nil {
			for _, in := range h.Topics {
				reads[topic.KafkaName(in.Topic)] = true
			}
			row.ConsumersHere, row.Trouble = int64(h.Members), h.refusal
			if h.onBoth > 1 {
				row.Flow, row.Trouble = "", "it has members on both sides, and each side reads every record"
			} else if h.Members > 0 {
				row.Flow = importapi.FlowsThere
			}
		}
		for name := range reads {
			if t := topics[name]; t != nil {
				t.ConsumersHere, t.ConsumersThere = t.ConsumersHere+row.ConsumersHere, t.ConsumersThere+row.ConsumersThere
			}
		}
		k.judgeGroup(&row)
		committed := k.committedTopics(name)
		row.Subscribed = slices.DeleteFunc(slices.Clone(k.inventory.seenGroups[name].topics), func(t string) bool { return slices.Contains(committed, t) })
		groups = append(groups, row)
	}
	for _, name := range slices.Sorted(maps.Keys(topics)) {
		r.Rows = append(r.Rows, *topics[name])
	}
	r.Rows = append(r.Rows, groups...)
	slices.SortStableFunc(r.Rows, func(a, b importapi.Row) int { return min(len(b.Trouble), 1) - min(len(a.Trouble), 1) })
	for i := range r.Rows {
		if row := &r.Rows[i]; row.Verdict == "" { // the topic is skipped, in backoff or deleted
			row.Verdict, row.Reason = importapi.MustWait, row.Trouble
		} else if failure != nil {
			row.Withhold("the brokers could not be compared: " + failure.Error())
		}
	}
	if len(r.Rows) > importapi.RowsMax { // sort first, so that no waiting row is truncated in favour of a clear one
		waiting := slices.DeleteFunc(slices.Clone(r.Rows), importapi.Row.IsClear)
		r.Rows = append(waiting, slices.DeleteFunc(r.Rows, func(row importapi.Row) bool { return !row.IsClear() })...)
	}
	for c, n := range clients {
		c.Connections = n
		r.Clients = append(r.Clients, c)
	}
	slices.SortFunc(r.Clients, func(a, b importapi.Client) int {
		return cmp.Or(cmp.Compare(a.Name, b.Name), cmp.Compare(a.Host, b.Host))
	})
	r.HasInventory, r.Omitted = true, k.omissions(r.Rows)
	r.Cut()
	return r
}

func (k *Kafka) topicRow(t *kafkaTopic, failure error) *importapi.Row {
	row := &importapi.Row{Kind: "topic", Name: t.name, Flow: importapi.FlowsHere, Waiting: t.behind()}
	row.ID, row.Lost = t.state.ID, k.histories.of(t.state).losses
	row.Verdict, row.Reason = k.judgeTopic(t)
	if k.Back && t.forbids(kmsg.ACLOperationWrite) {
		row.BlockMigration("consumers at the source would not get its new records; " + grantOnTopic)
	}
	if why := cmp.Or(k.vhostBlocker, k.loginBlocker, k.acls.writeBlocker(t.name)); why != "" {
		row.BlockMigration(why)
	}
	if t.flowsBack() {
		row.BlockRollback("it is finished; stop its producers, and run `polylog import reopen`")
		row.Flow, row.Waiting = importapi.FlowsThere, t.backlog()
	}
	for _, p := range t.partitions {
		row.CrossedHere, row.CrossedThere = row.CrossedHere+p.copied, row.CrossedThere+p.sentBack
	}
	var troubles []string
	if why := cmp.Or(t.trouble(), failure); why != nil {
		troubles = append(troubles, why.Error())
	} else if t.isWrittenLate() {
		troubles = append(troubles, "it "+importer.WrittenLate)
	}
	for _, loss := range row.Lost {
		troubles = append(troubles, loss.What)
	}
	row.Trouble = strings.Join(troubles, "; ")
	return row
}
