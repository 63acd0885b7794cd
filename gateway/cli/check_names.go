package cli

import (
	"fmt"
	"strings"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

type shardNames map[logstore.Shard]string

// ownShards lists the key prefixes of the shards that are not partitions. If a topic id follows the
// prefix, the shard belongs to that topic.
var ownShards = map[string]string{
	"retry/":  "delayed retries",
	"parked/": "waiting dead letters",
	"delay/":  "delayed messages",
	"m/l/":    "a retained MQTT message",
}

// nameShards names all shards whose keys have survived.
func nameShards(s *logstore.Store) shardNames {
	names, byID := shardNames{}, map[string]string{}
	topics, _ := topic.Open(topic.Options{Store: s}).All() // without the topics, shards are shown by number
	for _, t := range topics {
		kind := "topic"
		if t.IsQueue() {
			kind = "queue"
		}
		name := fmt.Sprintf("%s %q in vhost %q", kind, t.Name, t.Namespace)
		byID[string(t.ID[:])] = name
		for i, sh := range t.Shards {
			names[sh] = name
			if len(t.Shards) > 1 {
				names[sh] = fmt.Sprintf("%s, partition %d", name, i)
			}
		}
	}
	for prefix, what := range ownShards {
		s.Scan(prefix, func(key string, value []byte) bool {
			if sh, err := logstore.ParseShardValue(value); err == nil && names[sh] == "" {
				rest := strings.TrimPrefix(key, prefix)
				names[sh] = what
				if of := byID[rest[:min(len(rest), len(topic.ID{}))]]; of != "" {
					names[sh] += " of " + of
				}
			}
			return true
		})
	}
	return names
}

func (names shardNames) describe(l logstore.LostRange) string {
	text := l.String()
	if name := names[l.Shard]; name != "" {
		_, offsets, _ := strings.Cut(text, ", ")
		return name + ", " + offsets
	}
	return text
}
