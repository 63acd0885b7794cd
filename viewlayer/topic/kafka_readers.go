package topic

import "time"

// kafkaReaderIdle is Kafka's default max.poll.interval.ms, after which a consumer counts as gone.
const kafkaReaderIdle = 5 * time.Minute

// NoteKafkaReader records in memory that a Kafka client is reading the topic, if it is a queue.
func (t *Topic) NoteKafkaReader() {
	if t.versions != nil && t.isOrWasQueue() {
		t.versions.kafkaRead.Store(t.versions.catalog.now().Unix())
	}
}

// HasKafkaReader reports whether a Kafka client has recently read the queue on this node.
func (t *Topic) HasKafkaReader() bool {
	if t.versions == nil {
		return false
	}
	at := t.versions.kafkaRead.Load()
	return at != 0 && t.versions.catalog.now().Sub(time.Unix(at, 0)) < kafkaReaderIdle
}

// IsReadLately returns the result of isRead. After a true result, it skips the call for a while.
func (t *Topic) IsReadLately(while time.Duration, isRead func() bool) bool {
	if t.versions == nil {
		return isRead()
	}
	now := t.versions.catalog.now().UnixMilli()
	if now-t.versions.foundRead.Load() < while.Milliseconds() {
		return true
	}
	found := isRead()
	if found {
		t.versions.foundRead.Store(now)
	}
	return found
}
