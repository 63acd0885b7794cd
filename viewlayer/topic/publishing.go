package topic

// KeySource returns the setting record.key, or "" if the routing key is the record's key.
func (t *Topic) KeySource() string {
	if source := t.Config[ConfigRecordKey]; source != "routing-key" {
		return source
	}
	return ""
}

// IsRouted reports whether an exchange also routes the records that Kafka producers write.
func (t *Topic) IsRouted() bool { return t.Config[ConfigRouteExchange] != "" }

// partitionKeys is the value of route.key for Spring Cloud Stream's partitioned destinations.
const partitionKeys = "topic-partition"

// RoutesByPartition reports whether partition N corresponds to the routing key TOPIC-N.
func (t *Topic) RoutesByPartition() bool { return t.byPartition }
