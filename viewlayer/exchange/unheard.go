package exchange

import (
	"bytes"

	"github.com/polylog-broker/polylog/viewlayer/message"
)

// ExpectsQueue reports whether an unroutable message indicates a missing binding. Celery publishes
// its events and control messages whether or not a client listens. A reply has no queue whenever
// its RPC client has stopped waiting.
func ExpectsQueue(m *message.Published) bool {
	if len(m.Exchange) > 0 {
		return string(m.Exchange) != "celeryev" && !bytes.HasSuffix(m.Exchange, []byte(".pidbox"))
	}
	return !isGeneratedName(m.RoutingKey)
}

// isGeneratedName reports whether the broker, Spring or Celery has generated a queue's name.
func isGeneratedName(name []byte) bool {
	isUUID := len(name) == 36 && name[8] == '-' && name[13] == '-' && name[18] == '-' && name[23] == '-'
	return isUUID || bytes.HasPrefix(name, []byte(reservedPrefix)) || bytes.HasPrefix(name, []byte("spring.gen-"))
}
