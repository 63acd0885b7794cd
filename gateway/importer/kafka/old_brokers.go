package kafka

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/polylog-broker/polylog/logstore/record"
)

// fetchByName limits a fetch to the versions that name topics. With an
// inter.broker.protocol.version below 2.8, a broker offers newer ones, but its topics have no IDs.
type fetchByName struct{ *kmsg.FetchRequest }

func (fetchByName) MaxVersion() int16 { return 12 }

func compatibleFetch(req *kmsg.FetchRequest) kmsg.Request {
	if slices.ContainsFunc(req.Topics, func(t kmsg.FetchRequestTopic) bool { return t.TopicID == [16]byte{} }) {
		return fetchByName{req}
	}
	return req
}

const oldFormatRemedy = "set message.format.version to 0.11 or later, and delete the older records or let them expire"

// checkFormat fails if a message.format.version, such as 0.10.2-IV0, is older than record batches.
func checkFormat(version string) error {
	var minor int
	if _, err := fmt.Sscanf(version, "0.%d", &minor); err != nil || minor >= 11 {
		return nil
	}
	return fmt.Errorf("its message.format.version is %.20s, and formats before Kafka 0.11 cannot be imported; %s", version, oldFormatRemedy)
}

func oldRecordsError(p *kafkaPartition) error {
	return fmt.Errorf("%v has records in the format before Kafka 0.11, which cannot be imported; %s", p, oldFormatRemedy)
}

// sampleBytes is enough for a batch's format, which is at its start.
const sampleBytes = 64

// leaveOldFormats skips the topics that hold records in an old format, during a dry run. Records
// keep their format when a topic's setting is raised, so it reads the first batch that each
// partition would copy.
func (k *Kafka) leaveOldFormats(ctx context.Context) {
	byLeader := map[int32][]*kafkaPartition{}
	for _, t := range k.sortedTopics() {
		if t.oldFormat != nil { // Kafka 3 may ignore the setting
			k.WarnOnce("%s: %v", topicObject(t.name), t.oldFormat)
		}
		for _, p := range t.partitions {
			if !t.isOfPolylog && !t.flowsBack() && p.from() < p.stable {
				byLeader[p.leader] = append(byLeader[p.leader], p)
			}
		}
	}
	for leader, led := range byLeader {
		for _, p := range led { // only a response's first partition is certain to have a batch
			asked, req := kafkaPlaces{}, kmsg.NewPtrFetchRequest()
			req.MaxBytes = sampleBytes
			asked.addFetch(req, p, p.from())
			answers, err := asked.fetch(ctx, k.client, leader, req)
			if err != nil {
				k.WarnOnce("the format of some records was NOT checked: %v", err)
				break
			}
			if in := answers[p]; in != nil {
				if _, _, err := record.Parse(in.RecordBatches); errors.Is(err, record.ErrMagic) {
					k.Leave(topicObject(p.topic.name), oldRecordsError(p))
				}
			}
		}
	}
	k.dropAside()
}
