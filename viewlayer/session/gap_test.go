package session

import (
	"testing"
	"testing/synctest"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/record"
)

func TestSessionsCrossAGapInOneStep(t *testing.T) {
	t.Parallel()
	for limit, want := range map[int]string{0: "[1 2 3]", 3: "[1 2 3]", 2: "[2 3]"} {
		synctest.Test(t, func(t *testing.T) {
			cluster := newTestCluster(t, 1, nil)
			cluster.change = func(o *Options) { o.Limits.Backlog.Records = limit }
			cluster.crash(nil)
			n := cluster.nodes[0]
			source, filters := n.connect("source", 0, 0), []string{"#", "site/x", "$share/g/site/x"}
			source.publish(reading("site/x", 0, 1))
			for _, filter := range filters {
				c := n.connect(filter, Forever, 0)
				c.subscribe(Subscription{Filter: filter, QoS: 1})
				c.close()
			}
			site, err := n.topics.Find(source.s.id.namespace(), "site")
			if err != nil {
				t.Fatal(err)
			}
			for i := range 3 {
				source.publish(reading("site/x", 1+i, 1))
				for _, sh := range site.Shards {
					appendGap(t, n.store, sh, 1<<24)
				}
			}
			for _, filter := range filters {
				expect(t, filter, n.connect(filter, Forever, 0).drain(), want)
			}
			pages, summaries := cachedBlocks(&n.pages), cachedBlocks(&n.summaries)
			if pages+summaries > 30*len(site.Shards) {
				t.Errorf("the sessions have read %d pages and %d summaries", pages, summaries)
			}
		})
	}
}

func cachedBlocks[T any](c *cache[T]) int {
	c.mu.RLock()
	defer c.mu.RUnlock()
	return len(c.generations[0]) + len(c.generations[1])
}

// appendGap appends a number of offsets without records, and deletes them.
func appendGap(t *testing.T, s *logstore.Store, sh logstore.Shard, offsets int64) {
	t.Helper()
	from, _ := s.Next(sh) // the commit fails too
	for _, op := range []logstore.Op{
		logstore.AppendBatch(sh, record.Empty(from, from+offsets-1, -1, nil)),
		logstore.Delete(sh, logstore.Range{From: from, To: from + offsets}),
	} {
		if _, err := s.Commit(t.Context(), logstore.Txn{Do: []logstore.Op{op}}); err != nil {
			t.Fatal(err)
		}
	}
}
