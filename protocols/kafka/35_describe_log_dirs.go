package kafka

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/polylog-broker/polylog/viewlayer/access"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// DescribeLogDirs (35): v0 to v5.
//
// v2 is flexible, v3 has a top-level error, v4 the volume's size (KIP-827), v5 cordoned
// directories.

// describeLogDirs answers with the one directory of this node and the local sizes of partitions. As
// in Kafka, partitions that do not exist are left out. It reads indexes, so it waits like a search
// by time.
func (c *call) describeLogDirs() {
	req := c.req.(*kmsg.DescribeLogDirsRequest)
	resp := req.ResponseKind().(*kmsg.DescribeLogDirsResponse)
	c.conn.work.Go(func() {
		if c.startSearch() {
			dir := kmsg.NewDescribeLogDirsResponseDir()
			dir.Dir, dir.TotalBytes, dir.UsableBytes = c.server.opts.Dir, -1, c.server.opts.Store.FreeSpace().Free
			dir.ErrorCode = code(c.addSizes(&dir, req.Topics))
			resp.Dirs = append(resp.Dirs, dir)
			<-c.server.searching
		}
		c.respond(resp)
	})
}

func (c *call) addSizes(dir *kmsg.DescribeLogDirsResponseDir, asked []kmsg.DescribeLogDirsRequestTopic) error {
	seen := map[fetchKey]bool{}
	add := func(t *topic.Topic, partitions []int32) {
		out := kmsg.DescribeLogDirsResponseDirTopic{Topic: topic.KafkaName(t.Name)}
		for _, p := range partitions {
			if sh, ok := t.Partition(p); ok && !seen[fetchKey{id: t.ID, partition: p}] {
				seen[fetchKey{id: t.ID, partition: p}] = true
				if size, err := c.server.opts.Store.LocalSize(c.conn.ctx, sh); err == nil { // otherwise the topic was just deleted
					out.Partitions = append(out.Partitions, kmsg.DescribeLogDirsResponseDirTopicPartition{Partition: p, Size: size})
				}
			}
		}
		if out.Partitions != nil {
			dir.Topics = append(dir.Topics, out)
		}
	}
	if asked != nil {
		for _, rt := range asked {
			if t, err := c.conn.find(access.Describe, rt.Topic); err == nil {
				add(t, rt.Partitions)
			}
		}
		return nil
	}
	topics, err := c.conn.listed()
	for _, t := range topics {
		all := make([]int32, len(t.Shards))
		for p := range all {
			all[p] = int32(p)
		}
		add(t, all)
	}
	return err
}
