package kafka

import (
	"context"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/polylog-broker/polylog/gateway/importer"
	"github.com/polylog-broker/polylog/gateway/migration/importapi"
)

// members describes the members of one group at the source.
type members struct {
	clients []importapi.Client
	topics  []string // the topics that the members read; empty if the source does not report them
}

func (m *members) add(id, host string, topics ...string) {
	m.clients = append(m.clients, importapi.Client{Name: id, Host: strings.TrimPrefix(host, "/")})
	m.topics = append(m.topics, topics...)
}

// activeGroups returns the groups that have members at the source.
func (k *Kafka) activeGroups() []string {
	names := slices.Clone(k.shareGroups)
	for name, g := range k.groups {
		if g.active {
			names = append(names, name)
		}
	}
	return names
}

// describeMembers queries a group's members at the source until their topics are known, and
// periodically after that. Each of Kafka's group protocols has its own request.
func (k *Kafka) describeMembers(ctx context.Context) {
	isAllDue := time.Since(k.reported.described) >= importapi.ReportEvery
	if isAllDue {
		k.reported.described = time.Now()
	}
	all := map[string]*members{}
	var due []string
	for _, name := range k.activeGroups() {
		if all[name] = k.reported.members[name]; isAllDue || all[name] == nil || len(all[name].topics) == 0 {
			all[name], due = new(members), append(due, name)
		}
	}
	k.reported.members = all
	ctx, cancel := context.WithTimeout(ctx, importer.AnswerTimeout)
	defer cancel()
	isAnswered := func(name string) bool { return len(all[name].clients) > 0 }
	for some := range slices.Chunk(due, groupsPerCall) {
		classic, _ := k.admin.DescribeGroups(ctx, some...) // a group without a response counts as having one member
		for _, name := range some {
			g := classic[name]
			for _, m := range g.Members {
				all[name].add(m.ClientID, m.ClientHost)
			}
			all[name].topics = append(g.JoinTopics(), g.AssignedPartitions().Topics()...)
		}
		if some = slices.DeleteFunc(some, isAnswered); len(some) > 0 {
			managed, _ := k.admin.DescribeConsumerGroups(ctx, some...)
			for _, name := range some {
				for _, m := range managed[name].Members {
					all[name].add(m.ClientID, m.ClientHost, append(m.Assignment.Topics(), m.SubscribedTopics...)...)
				}
			}
		}
		if some = slices.DeleteFunc(some, func(name string) bool { return k.groups[name] != nil }); len(some) > 0 {
			shared, _ := k.admin.DescribeShareGroups(ctx, some...)
			for _, name := range some {
				for _, m := range shared[name].Members {
					all[name].add(m.ClientID, m.ClientHost, m.SubscribedTopicNames...)
				}
			}
		}
	}
}

// reportedGroups returns the groups with offsets in the chosen topics, and those whose members at
// the source may read one. A member need never have committed, and may have stopped.
func (k *Kafka) reportedGroups() []string {
	names := map[string]bool{}
	for _, name := range k.groupsOfTopics() {
		names[name] = true
	}
	for _, name := range k.activeGroups() {
		if m := k.reported.members[name]; m == nil || len(m.topics) == 0 || slices.ContainsFunc(m.topics, k.Topics.Matches) {
			names[name] = true
		}
	}
	for _, name := range k.knownGroups() {
		if reason, _ := k.omitGroup(name); reason == "" {
			names[name] = true
		}
	}
	return slices.Sorted(maps.Keys(names))
}
