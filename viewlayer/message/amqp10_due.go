package message

const annotationDelay = "x-opt-delivery-delay"

// Due returns the time in Unix ms before which a message must not be delivered, or 0 if that time
// has come. Qpid JMS sets the annotation with a time, and ActiveMQ's clients the one with a delay.
func (s *Sections) Due(nowMillis int64) int64 {
	delay, _ := s.MessageAnnotations.Get(annotationDelay).Int()
	at := s.MessageAnnotations.Get("x-opt-delivery-time")
	due, ok := at.Int()
	if !ok {
		due, _ = at.Timestamp()
	}
	if due > nowMillis {
		delay = due - nowMillis
	}
	if delay <= 0 {
		return 0
	}
	return nowMillis + min(delay, TTLMax)
}
