package message

import (
	"fmt"
	"math"
	"strconv"

	"github.com/polylog-broker/polylog/viewlayer/message/amqptype"
)

// Qpid JMS sets the annotation with a time, and ActiveMQ's clients the one with a delay.
const annotationTime, annotationDelay = "x-opt-delivery-time", "x-opt-delivery-delay"

// Due returns the time in Unix ms before which a message must not be delivered, or 0 if that time
// has come. It ignores the annotations that CheckDue refuses.
func (s *Sections) Due(nowMillis int64) int64 {
	delay, _ := millisOf(s.MessageAnnotations.Get(annotationDelay))
	if due, _ := millisOf(s.MessageAnnotations.Get(annotationTime)); due > float64(nowMillis) {
		delay = due - float64(nowMillis)
	}
	if delay <= 0 {
		return 0
	}
	return nowMillis + wholeDelay(min(delay, float64(TTLMax)))
}

// CheckDue returns an error if a message's delay or delivery time is not a number, because ignoring
// it could deliver the message early.
func (s *Sections) CheckDue() error {
	for _, name := range [...]string{annotationDelay, annotationTime} {
		if _, ok := millisOf(s.MessageAnnotations.Get(name)); !ok {
			return fmt.Errorf("the annotation %s must be a number of milliseconds", name)
		}
	}
	return nil
}

// millisOf returns a number of any type, or in a text, as for HeaderDelay. Null is 0.
func millisOf(v amqptype.Value) (ms float64, ok bool) {
	if n, ok := v.Int(); ok || v.IsNull() {
		return float64(n), true
	}
	if n, ok := v.Uint(); ok {
		return float64(n), true
	}
	if n, ok := v.Timestamp(); ok {
		return float64(n), true
	}
	if text, isText := v.Text(); isText {
		var err error
		ms, err = strconv.ParseFloat(string(text), 64)
		ok = err == nil
	} else if ms, ok = v.Float(); !ok {
		ms, ok = v.Decimal()
	}
	if !ok || math.IsNaN(ms) {
		return 0, false
	}
	return ms, true
}
