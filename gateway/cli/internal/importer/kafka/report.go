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

	"github.com/polylog-broker/polylog/gateway/cli/internal/importer"
	"github.com/polylog-broker/polylog/gateway/internal/importapi"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// kafkaReport is what a job with Back has last told the node of the move.
type kafkaReport struct {
	sent      importapi.Report
	sentAt    time.Time
	members   map[string][]importapi.Client // at the source, by group
	described time.Time
}

// report tells the node how the move stands. failure is that of the last round, or nil.
func (k *Kafka) report(ctx context.Context, failure error) {
	if failure == nil {
		k.describeMembers(ctx)
	}
	r := k.newReport(failure)
	since := time.Since(k.reported.sentAt)
	if since < importer.RoundTime || since < importapi.ReportEvery/2 && reflect.DeepEqual(r, k.reported.sent) {
		return
	}
	k.reported.sent, k.reported.sentAt = r, time.Now()
	_ = k.Post(ctx, k.Vhost, "report", r, nil) // the rounds tell of a node that is away
}

// reportEnd tells the node that the move is over, if nothing needs the command any more.
func (k *Kafka) reportEnd(ctx context.Context) {
	r := k.newReport(nil)
	r.Ended = !slices.ContainsFunc(r.Rows, func(row importapi.Row) bool {
		return row.ConsumersThere > 0 || row.Waiting > 0 || row.Flow == importapi.FlowsHere
	})
	_ = k.Post(ctx, k.Vhost, "report", r, nil) // the job's result does not depend on it
}

// describeMembers asks for the members at the source, when a group has got its first ones and
// otherwise now and then. Each of Kafka's two protocols for groups has its own request.
func (k *Kafka) describeMembers(ctx context.Context) {
	var active []string
	isDue := time.Since(k.reported.described) >= importapi.ReportEvery
	for name, g := range k.groups {
		if _, isKnown := k.reported.members[name]; g.active {
			active, isDue = append(active, name), isDue || !isKnown
		}
	}
	if !isDue {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, importer.AnswerTimeout)
	defer cancel()
	members := map[string][]importapi.Client{}
	add := func(group, id, host string) {
		members[group] = append(members[group], importapi.Client{Name: id, Host: strings.TrimPrefix(host, "/")})
	}
	for some := range slices.Chunk(active, groupsPerCall) {
		classic, _ := k.admin.DescribeGroups(ctx, some...) // a group without an answer counts as one member
		var others []string
		for _, name := range some {
			members[name] = nil
			for _, m := range classic[name].Members {
				add(name, m.ClientID, m.ClientHost)
			}
			if len(members[name]) == 0 {
				others = append(others, name)
			}
		}
		if len(others) > 0 {
			managed, _ := k.admin.DescribeConsumerGroups(ctx, others...)
			for name, g := range managed {
				for _, m := range g.Members {
					add(name, m.ClientID, m.ClientHost)
				}
			}
		}
	}
	k.reported.members, k.reported.described = members, time.Now()
}

func (k *Kafka) newReport(failure error) importapi.Report {
	r := importapi.Report{Kind: importapi.KindKafka, Source: strings.Join(k.Brokers, ","), LookMillis: importer.RoundTime.Milliseconds()}
	r.Job = crc32.ChecksumIEEE(fmt.Appendln(nil, k.cluster, k.Topics.Only, k.Topics.Except))
	topics, clients := map[string]*importapi.Row{}, map[importapi.Client]int{}
	for name, t := range k.topics {
		topics[name] = t.row(failure)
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
	for _, name := range k.groupsOfTopics() {
		if k.IsLeft(groupObject(name)) {
			continue
		}
		row, reads := importapi.Row{Kind: "group", Name: name}, map[string]bool{}
		if g := k.groups[name]; g != nil {
			for t := range g.committed {
				reads[t] = true
			}
			if g.active {
				row.ConsumersThere, row.Flow = int64(max(len(k.reported.members[name]), 1)), importapi.FlowsHere
				for _, c := range k.reported.members[name] {
					clients[c]++
				}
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
		groups = append(groups, row)
	}
	for _, name := range slices.Sorted(maps.Keys(topics)) {
		r.Rows = append(r.Rows, *topics[name])
	}
	r.Rows = append(r.Rows, groups...)
	slices.SortStableFunc(r.Rows, func(a, b importapi.Row) int { return min(len(b.Trouble), 1) - min(len(a.Trouble), 1) })
	for c, n := range clients {
		c.Connections = n
		r.Clients = append(r.Clients, c)
	}
	slices.SortFunc(r.Clients, func(a, b importapi.Client) int {
		return cmp.Or(cmp.Compare(a.Name, b.Name), cmp.Compare(a.Host, b.Host))
	})
	r.Cut()
	return r
}

func (t *kafkaTopic) row(failure error) *importapi.Row {
	row := &importapi.Row{Kind: "topic", Name: t.name, Flow: importapi.FlowsHere, Waiting: t.behind()}
	if t.flowsBack() {
		row.Flow, row.Waiting = importapi.FlowsThere, t.backlog()
	}
	for _, p := range t.partitions {
		row.CrossedHere, row.CrossedThere = row.CrossedHere+p.copied, row.CrossedThere+p.sentBack
	}
	if why := cmp.Or(t.trouble(), failure); why != nil {
		row.Trouble = why.Error()
	} else if t.isWrittenLate() {
		row.Trouble = "it " + importer.WrittenLate
	}
	return row
}
