package kafka

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/polylog-broker/polylog/gateway/migration/importapi"
)

// A Kafka broker that loses its last records, as in a power cut, reuses their offsets for new
// records, which an import would skip. The first fetch from each leader therefore starts one record
// earlier, and the node compares that record with its own.

// lastRecord is the last copied record as the partition's leader has it.
type lastRecord struct {
	epoch    int32 // the leader epoch
	isSeen   bool
	offset   int64
	checksum *uint32 // nil if the source has no record there
}

func (p *kafkaPartition) setLeader(leader, epoch int32) {
	if p.leader != leader || p.last.epoch != epoch {
		p.leader, p.last = leader, lastRecord{epoch: epoch}
	}
}

// forgetLastRecords discards the verified records after a failure, which may have been a restart of
// the source.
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

// noteLast takes the last copied record from a fetch response. The response is empty if other
// partitions have used up its size limit.
func (p *kafkaPartition) noteLast(in *kmsg.FetchResponseTopicPartition) {
	if !p.last.isSeen && len(in.RecordBatches) > 0 {
		batches, _ := batchesOf(p, in) // the caller reports an error
		p.last.isSeen, p.last.offset, p.last.checksum = true, p.next-1, importapi.Checksum(batches, p.next-1)
	}
}
