package revision

// Features of revision 12 for workers that move to Kafka.
const (
	CheckedShareSettings = 12 // a group's settings record that they must not be ignored for a queue
	ShownProperties      = 12 // a record has the properties timestamp and user-id as headers too
	SubscriptionTimes    = 12 // a consumer group records since when it has subscribed to a topic
)

// DeletedSchemas is the revision from which a key keeps the ID of a permanently deleted schema.
const DeletedSchemas = 12

// FormerSchemaIDs is the revision from which a subject's version can have several IDs.
const FormerSchemaIDs = 12

// ImportedGaps is the revision from which a key keeps the gap before an import's first record.
const ImportedGaps = 12

// ImportedOffsets is the revision from which a key notes that a group waits for its offsets, and a
// committed offset in an imported topic notes where its group began and was rewound.
const ImportedOffsets = 12
