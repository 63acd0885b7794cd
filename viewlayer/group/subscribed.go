package group

// EachSubscribed calls f with the Kafka name of each topic in the metadata of a member. Only the
// members of consumer groups name topics.
func EachSubscribed(protocolType string, metadata []byte, f func(topic string)) {
	if protocolType == consumerType {
		subscribedTopics(metadata, func(name []byte) { f(string(name)) })
	}
}
