package revision

// Features of revision 12 for workers that move to Kafka.
const (
	CheckedShareSettings = 12 // a group's settings record that they must not be ignored for a queue
	ShownProperties      = 12 // a record has the properties timestamp and user-id as headers too
)
