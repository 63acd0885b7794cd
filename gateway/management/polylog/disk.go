package polylog

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/polylog-broker/polylog/gateway/management/stats"
	"github.com/polylog-broker/polylog/gateway/web/httpcall"
	"github.com/polylog-broker/polylog/internal/errtype"
	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// Disks describes the disk usage of all nodes.
type Disks struct {
	Nodes      []NodeDisk  `json:"nodes"`  // the fullest first
	Topics     []TopicSize `json:"topics"` // the largest first
	MoreTopics int         `json:"more_topics"`
	MoreBytes  int64       `json:"more_bytes"`
	Warnings   []string    `json:"warnings,omitempty"`
}

// NodeDisk is the disk of a node's data directory. A node that does not answer has only its name.
type NodeDisk struct {
	Name    string         `json:"name"`
	Running bool           `json:"running"`
	Full    bool           `json:"full"` // the disk is blocking publishers
	Free    int64          `json:"free_bytes"`
	Min     int64          `json:"free_min_bytes"`  // 0 without a disk alarm
	Bytes   *stats.DiskUse `json:"bytes,omitempty"` // nil if the node's release does not report it
}

// TopicSize is the disk space that a topic's records use on each node.
type TopicSize struct {
	Vhost     string `json:"vhost"`
	Name      string `json:"name"`
	Kind      string `json:"kind"`
	AckPolicy string `json:"ack_policy"`
	Records   int64  `json:"records"`
	Bytes     int64  `json:"bytes"`
}

func showDisks(p *httpcall.Parameters) action {
	count := readCount(p, 10)
	return func(c *call) (any, error) {
		d := Disks{Topics: []TopicSize{}}
		total, err := c.measureTopics(&d)
		if err != nil {
			return nil, err
		}
		count = min(count, len(d.Topics))
		for _, t := range d.Topics[count:] {
			d.MoreTopics, d.MoreBytes = d.MoreTopics+1, d.MoreBytes+t.Bytes
		}
		d.Topics = d.Topics[:count]

		reports := c.Ask(stats.Question{DiskFiles: true})
		slices.SortFunc(reports, stats.CompareFreeSpace)
		for _, r := range reports {
			n := NodeDisk{Name: r.Name, Running: r.Err == nil, Full: r.Node.Disk.Alarm, Free: r.Node.Disk.Free, Min: r.Node.Disk.Min}
			if r.DiskFiles != nil {
				n.Full, n.Bytes = n.Full || r.DiskFiles.IsFull, r.DiskFiles.Use(n.Free, total)
			}
			d.Nodes = append(d.Nodes, n)
		}
		return d, nil
	}
}

// measureTopics lists the topics of all vhosts that have records on the disk, and returns their
// sum. Every node stores the same records, so only this one measures them.
func (c *call) measureTopics(d *Disks) (total int64, err error) {
	all, err := c.Topics.All()
	if err != nil {
		return 0, err
	}
	for _, t := range all {
		size, err := c.localBytes(t)
		if c.Ctx.Err() != nil {
			return 0, c.Ctx.Err()
		} else if err != nil && d.Warnings == nil { // a damaged index must not hide all other topics
			d.Warnings = []string{fmt.Sprintf("some topics could not be measured, such as %q in vhost %q: %v", t.Name, t.Namespace, err)}
		}
		total += size
		if size > 0 {
			d.Topics = append(d.Topics, TopicSize{t.Namespace, t.Name, kindOf(t), t.AckPolicy.String(), c.Records(t), size})
		}
	}
	slices.SortFunc(d.Topics, func(a, b TopicSize) int {
		return cmp.Or(cmp.Compare(b.Bytes, a.Bytes), cmp.Compare(a.Vhost, b.Vhost), cmp.Compare(a.Name, b.Name))
	})
	return total, nil
}

// localBytes returns the size of a topic's records that are not in the bucket. It returns 0 for a
// topic that has just been deleted.
func (c *call) localBytes(t *topic.Topic) (sum int64, err error) {
	for _, sh := range t.Shards {
		size, err := c.Store.LocalSize(c.Ctx, sh)
		if err != nil && !errtype.Is[*logstore.UnknownShardError](err) {
			return sum, err
		}
		sum += size
	}
	return sum, nil
}
