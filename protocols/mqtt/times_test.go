package mqtt

import (
	"testing"
	"time"
)

func TestTimeToAConfirmBeginsWithTheRead(t *testing.T) {
	scene(t, func(t *testing.T, b *broker) {
		c := b.knock("a")
		c.await()
		c.send(msg("t=creates the topic", 1)).await()
		before := b.server.ConfirmTimes()
		first, second := msg("t=1", 1), msg("t=2", 1)
		second.PacketID = 2
		c.send(first, ping, second) // the ping divides one read into two commits
		for range 3 {
			c.await()
		}
		after := b.server.ConfirmTimes()
		equal(t, "confirms", after.All-before.All, 2)
		if seconds := after.Seconds - before.Seconds; seconds < 0.299 {
			t.Errorf("the confirms took %v s, want one sync for the first and two for the second", seconds)
		}
	}, func(s *setup) { s.syncing = 100 * time.Millisecond })
}
