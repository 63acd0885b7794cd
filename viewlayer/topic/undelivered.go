package topic

// UndeliveredName is the name of the queue in which the broker keeps a vhost's undelivered messages.
// A client's topic may have the name too, and lacks Topic.Undelivered.
const UndeliveredName = "__undelivered"

// IsReadOnly reports whether only the broker writes to the topic and decides its settings.
func (t *Topic) IsReadOnly() bool { return t.Internal || t.Undelivered }
