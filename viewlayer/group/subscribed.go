package group

// EachSubscribed calls f with the Kafka name of each topic in the metadata of a member. Only the
// members of consumer groups and share groups name topics.
func EachSubscribed(protocolType string, metadata []byte, f func(topic string)) {
	if protocolType == consumerType || protocolType == shareType {
		subscribedTopics(metadata, func(name []byte) { f(string(name)) })
	}
}
