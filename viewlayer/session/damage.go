package session

import (
	"github.com/polylog-broker/polylog/internal/errtype"
	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/viewlayer/internal/partition"
)

// A read reports damage only after the store has tried to repair it. A client that reaches a
// damaged record is disconnected with that error, rather than wait without knowing why.

// damageRetries is how often a group retries, retryPause apart, before it disconnects members with
// unacknowledged messages. Otherwise those messages would be requeued and resent forever.
const damageRetries = 5

func isDamage(err error) bool { return errtype.Is[*logstore.CorruptError](err) }

// skipDamage moves a feed that cannot read its next page to the end of the shard, so that new
// subscriptions work. The cursors that followed it stay behind. Each session then reads for itself,
// and is disconnected when it reaches the damage.
func (f *feed) skipDamage() error {
	end, err := partition.UnsyncedEnd(f.v.store, f.shard)
	if err != nil {
		return err
	}
	f.begun.Store(end)
	f.v.eachReader(f.namespace, f.topic, func(s *Session) {
		c := s.cursorIn(f)
		if c == nil || !c.passing {
			return
		}
		c.passing = false
		if c.live {
			c.next = c.position()
			s.schedule(c)
		} else {
			s.schedulePassing(c)
		}
		s.wake()
	})
	f.done.Store(end)
	return nil
}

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
