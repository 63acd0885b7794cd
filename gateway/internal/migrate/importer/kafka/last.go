package kafka

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/polylog-broker/polylog/gateway/internal/importapi"
)

// A Kafka that has lost its last records, as in a power cut, gives their offsets to new ones, which
// an import would skip. So the first fetch from each leader begins one record earlier, and the node
// compares that record with its own.

// lastRecord is what a partition's leader has shown of the last record that was copied.
type lastRecord struct {
	epoch    int32 // of the leader
	isSeen   bool
	offset   int64
	checksum *uint32 // nil if the source has no record there
}

func (p *kafkaPartition) setLeader(leader, epoch int32) {
	if p.leader != leader || p.last.epoch != epoch {
		p.leader, p.last = leader, lastRecord{epoch: epoch}
	}
}

// forgetLastRecords follows a failure, which may have been a restart of the source.
func (k *Kafka) forgetLastRecords() {
	for _, t := range k.topics {
		for _, p := range t.partitions {
			p.last.isSeen = false
		}
	}
}

// fetchFrom returns the offset at which the next fetch begins.
func (p *kafkaPartition) fetchFrom() int64 {
	if !p.last.isSeen && p.next > p.start {
		return p.next - 1
	}
	return p.from()
}

// noteLast reads the answer to a fetch. It is empty if other partitions have filled it.
func (p *kafkaPartition) noteLast(in *kmsg.FetchResponseTopicPartition) {
	if !p.last.isSeen && len(in.RecordBatches) > 0 {
		batches, _ := batchesOf(p, in) // the caller reports an error
		p.last.isSeen, p.last.offset, p.last.checksum = true, p.next-1, importapi.Checksum(batches, p.next-1)
	}
}
