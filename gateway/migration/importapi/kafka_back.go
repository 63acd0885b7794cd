package importapi

import "github.com/polylog-broker/polylog/viewlayer/publish"

// Position says how far a partition has been copied back to Kafka.
type Position = publish.BackPosition

// BackPosition is a position for the route "back-positions" to store.
type BackPosition struct {
	Position
	Topic     string `json:"topic"`
	Partition int    `json:"partition"`
}

// BackFetch is the request to the route "back-records" for committed records. The response is a
// list of BackPiece.
type BackFetch struct {
	WaitMillis int64      `json:"wait_ms"` // how long to wait for the first record
	Reads      []BackRead `json:"reads"`   // if the response is full, the last reads are not served
}

// BackRead names a partition and an offset. If Bytes is 0, the node only checks the caller's
// permissions.
type BackRead struct {
	Topic     string `json:"topic"`
	Partition int    `json:"partition"`
	From      int64  `json:"from"`
	Bytes     int    `json:"bytes"`
	Producer  int64  `json:"producer"` // the producer id in the caller's Position
}

// BackPiece holds a partition's records from the offset of a BackRead on.
type BackPiece struct {
	Read    int    `json:"read"`              // the index of the BackRead
	Removed int64  `json:"removed,omitempty"` // number of leading offsets whose records were deleted
	To      int64  `json:"to"`
	Batches []byte `json:"batches,omitempty"` // the first batch may begin before the offset
	Error   string `json:"error,omitempty"`
	// Purged is the number of leading offsets in which compaction may have removed tombstones.
	Purged int64 `json:"purged,omitempty"`
	IsOver bool  `json:"over,omitempty"` // the topic was reopened, so the Position is no longer valid
}

// Group is a consumer group of the node, with its offsets in the topics that were imported. The
// route "back-groups" returns a list of groups.
type Group struct {
	Name    string    `json:"name"`
	Members int       `json:"members"`
	Topics  []Offsets `json:"topics"`
	// IsPending means that an open transaction may still change the group's offsets.
	IsPending bool `json:"pending,omitempty"`
	// OnlyHere lists the topics that the group reads, but that were not imported.
	OnlyHere []string `json:"only_here,omitempty"`
}

// Reopen requests the next step toward importing a finished topic again. The response is a
// Reopened.
type Reopen struct {
	Name string `json:"name"`
}

// Reopened says whether the import can continue, or else how many offsets remain to copy back.
type Reopened struct {
	Done     bool     `json:"done"`
	Waiting  int64    `json:"waiting"`
	Warnings []string `json:"warnings,omitempty"`
}

// KafkaSource is the prefix of Topic.Source for topics that come from Kafka.
const KafkaSource = "Kafka cluster "
