package topic

// UndeliveredName is the name of the queue in which the broker keeps a vhost's undelivered
// messages. A client's topic from an earlier release may have the name too, and lacks
// Topic.Undelivered.
const UndeliveredName = "__undelivered"

// IsReadOnly reports whether only the broker writes to the topic and decides its settings.
func (t *Topic) IsReadOnly() bool { return t.Internal || t.Undelivered }

// checkReserved stops clients from using the reserved name, which would disable __undelivered in
// their vhost.
func (c *Catalog) checkReserved(s *Spec) error {
	if s.Name == UndeliveredName && !s.Undelivered && !s.Internal {
		return &NameError{Name: s.Name, Reason: "it is the name of the broker's queue of undelivered messages"}
	}
	return nil
}
