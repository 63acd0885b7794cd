package session

import "github.com/polylog-broker/polylog/logstore"

// A read fails with damage only after the store has tried to heal it. A client that reaches such a
// record is disconnected with that error, since it would otherwise wait without knowing why.

// damageRetries is how often a group tries again, retryPause apart, before it disconnects members
// with unacknowledged messages. Those would otherwise be returned and sent again for ever.
const damageRetries = 5

func isDamage(err error) bool { return is[*logstore.CorruptError](err) }

// reportDamage disconnects the members of a group whose next message cannot be read.
func (g *group) reportDamage(err error) {
	g.damaged++
	for _, m := range g.connectedMembers() {
		s := m.s
		s.mu.Lock()
		if s.flights.len() == 0 || g.damaged > damageRetries {
			s.sink.Disconnect(err)
		}
		s.mu.Unlock()
	}
	g.damaged %= damageRetries + 1
}
