package group

import "github.com/twmb/franz-go/pkg/kmsg"

// Partitions returns the partitions assigned to a group member, by the Kafka names of the topics.
// Only the members of consumer groups and share groups have partitions.
func (d *Description) Partitions(m *Member) map[string][]int32 {
	var a kmsg.ConsumerMemberAssignment
	if d.ProtocolType != consumerType && d.ProtocolType != shareType || a.ReadFrom(m.Assignment) != nil {
		return nil
	}
	byTopic := map[string][]int32{}
	for _, t := range a.Topics {
		byTopic[t.Topic] = append(byTopic[t.Topic], t.Partitions...)
	}
	return byTopic
}
