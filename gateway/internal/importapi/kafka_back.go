package importapi

import "github.com/polylog-broker/polylog/viewlayer/publish"

// Position says how far a partition has flowed back to Kafka.
type Position = publish.BackPosition

// BackPosition is a position that the route back-positions is to store.
type BackPosition struct {
	Position
	Topic     string `json:"topic"`
	Partition int    `json:"partition"`
}

// BackFetch asks the route back-records for committed records. The answer is a list of BackPiece.
type BackFetch struct {
	WaitMillis int64      `json:"wait_ms"` // for the first record
	Reads      []BackRead `json:"reads"`   // the last ones wait if the answer is full
}

// BackRead names a partition and an offset. With no Bytes it only has the caller's rights checked.
type BackRead struct {
	Topic     string `json:"topic"`
	Partition int    `json:"partition"`
	From      int64  `json:"from"`
	Bytes     int    `json:"bytes"`
	Producer  int64  `json:"producer"` // of the caller's Position
}

// BackPiece is what a partition has from the offset of a BackRead on.
type BackPiece struct {
	Read    int    `json:"read"`              // the index of that BackRead
	Removed int64  `json:"removed,omitempty"` // the first offsets, whose records are gone
	To      int64  `json:"to"`
	Batches []byte `json:"batches,omitempty"` // the first may begin before the offset
	Error   string `json:"error,omitempty"`
	// Purged counts the first offsets, among which compaction has removed any tombstones.
	Purged int64 `json:"purged,omitempty"`
	IsOver bool  `json:"over,omitempty"` // the topic was reopened, so the Position is void
}

// Group is a consumer group of the node, with its offsets in the topics that were imported. The
// route back-groups answers with a list of them.
type Group struct {
	Name    string    `json:"name"`
	Members int       `json:"members"`
	Topics  []Offsets `json:"topics"`
	// IsPending says that an open transaction may yet move its offsets.
	IsPending bool `json:"pending,omitempty"`
	// OnlyHere has the topics that it reads, and that were not imported.
	OnlyHere []string `json:"only_here,omitempty"`
}

// Reopen asks for a step towards importing a finished topic again. The answer is a Reopened.
type Reopen struct {
	Name string `json:"name"`
}

// Reopened says whether the import goes on, or else how many offsets must still flow back.
type Reopened struct {
	Done     bool     `json:"done"`
	Waiting  int64    `json:"waiting"`
	Warnings []string `json:"warnings,omitempty"`
}

// KafkaSource begins the source of each topic that comes from a Kafka.
const KafkaSource = "Kafka cluster "
