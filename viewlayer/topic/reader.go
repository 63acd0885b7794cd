package topic

import "fmt"

// ReaderKind is the type of a Reader, as operators see it.
type ReaderKind string

const (
	ConsumerGroup ReaderKind = "group"
	ShareGroup    ReaderKind = "share group"
	MQTTSession   ReaderKind = "MQTT session"
	Import        ReaderKind = "import" // it copies records back to Kafka, and is named after that cluster
)

// Reader is a group, an MQTT session or an import for which a topic can keep settled records.
type Reader struct {
	Kind ReaderKind
	Name string
	// GivesWay is true for a group without any committed offset, an offline session and a QoS 0
	// subscriber. A queue with a reader mark deletes their records instead of blocking publishers.
	GivesWay bool
	// IsPersistent is true for a persistent session that has QoS 1 or 2, and may read the topic.
	IsPersistent bool
}

func (r Reader) String() string { return fmt.Sprintf("%s %.128q", r.Kind, r.Name) }

// Need reports that a reader still needs the records of a partition from an offset on.
type Need = func(t *Topic, partition int, offset int64, by Reader)

// AttachReaders sets the function behind IsRead. Call it before using the catalog.
func (c *Catalog) AttachReaders(has func(*Topic) bool) { c.hasReaders = has }

// IsRead reports whether a topic that is not a queue has a reader of any kind. In doubt it has. The
// call may wait briefly.
func (c *Catalog) IsRead(t *Topic) bool { return c.hasReaders == nil || c.hasReaders(t) }
