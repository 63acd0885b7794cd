package kafka

import (
	"fmt"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// BenchmarkAllMetadata measures a request for all topics, over a socket. The client does not
// decode the answer. To compare with an earlier release, copy this file into its tree.
func BenchmarkAllMetadata(b *testing.B) {
	for _, nodes := range []int{1, 3} {
		for _, shape := range []struct{ topics, partitions int }{{1, 1}, {100, 100}, {10_000, 1}} {
			b.Run(fmt.Sprintf("nodes=%d/topics=%d/partitions=%d", nodes, shape.topics, shape.partitions), func(b *testing.B) {
				c := startCluster(b, nodes)
				for i := range shape.topics {
					c.topic(fmt.Sprint("topic-", i), shape.partitions)
				}
				r, req := c.nodes[0].dial(), &kmsg.MetadataRequest{Version: 12}
				b.ReportAllocs()
				for b.Loop() {
					r.send(req)
					if _, body, err := r.receiveFrame(); err != nil || len(body) < shape.topics*shape.partitions {
						b.Fatalf("%d bytes: %v", len(body), err)
					}
				}
			})
		}
	}
}
