package group

import "encoding/binary"

// consumerType is the protocol type of groups that assign topic partitions. Their members' metadata
// begins with their subscription:
//
//	version  int16
//	topics   int32 number, then int16 length and bytes of each
//	...      what later versions added
const consumerType = "consumer"

// subscription returns a function that reports which topics the members read. It returns nil if
// that is unknown, because the group assigns something else or a member's metadata has another
// format.
func (g *classic) subscription() func(topic string) bool {
	if g.protocolType != consumerType {
		return nil
	}
	reads := map[string]bool{}
	for _, m := range g.members {
		if !m.eachTopic(func(topic string) { reads[topic] = true }) {
			return nil
		}
	}
	return func(topic string) bool { return reads[topic] }
}

// eachTopic calls f with the Kafka name of each topic that a consumer subscribes to, perhaps more
// than once. It returns false if the member's metadata is not a consumer's.
func (m *member) eachTopic(f func(string)) bool {
	if m.holding != nil {
		for _, name := range m.all() {
			f(name)
		}
		return true
	}
	understood := true
	for _, p := range m.protocols {
		understood = subscribedTopics(p.Metadata, func(name []byte) { f(string(name)) }) && understood
	}
	return understood
}

// subscribedTopics calls f for each topic in a member's metadata. It returns false if the metadata
// is not in the consumer format.
func subscribedTopics(b []byte, f func([]byte)) bool {
	if len(b) < 6 {
		return false
	}
	n := int32(binary.BigEndian.Uint32(b[2:]))
	b = b[6:]
	for ; n > 0; n-- {
		if len(b) < 2 {
			return false
		}
		l := int(binary.BigEndian.Uint16(b))
		if len(b) < 2+l {
			return false
		}
		f(b[2 : 2+l])
		b = b[2+l:]
	}
	return true
}

// sameTopics reports whether two subscriptions name the same topics. Their other fields, such as
// the owned partitions, are no reason for a rebalance when a static member returns.
//
// DEVIATES: Kafka does not compare them, so a static member that returns with other topics does not
// get those until the next rebalance.
func (g *classic) sameTopics(a, b []byte) bool {
	if g.protocolType != consumerType {
		return true
	}
	reads := map[string]int{}
	if !subscribedTopics(a, func(t []byte) { reads[string(t)] |= 1 }) || !subscribedTopics(b, func(t []byte) { reads[string(t)] |= 2 }) {
		return true
	}
	for _, in := range reads {
		if in != 3 {
			return false
		}
	}
	return true
}
