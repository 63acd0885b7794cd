package links

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/polylog-broker/polylog/viewlayer/message"
	"github.com/polylog-broker/polylog/viewlayer/policy"
	"github.com/polylog-broker/polylog/viewlayer/queue"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// roomAfterBurst returns the room of a queue that 100 messages have just left, and in which 4 wait.
func roomAfterBurst(d *demand, credit int64) int {
	d.pending, d.recent, d.stored = 104, 0, time.Now().Add(time.Hour) // recent, however slow the test
	return d.capacityFor(4, credit, 1000).space
}

func TestAFederatedQueueFetchesNoMoreThanItKeeps(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		setting       string
		value, credit int64
		space         int
	}{
		{"max-length", 10, 0, 6}, {"max-length", 10, 500, 6}, {"max-length", 1e6, 0, 96},
		{"message-ttl", 300, 5, 1}, {"message-ttl", 60_000, 5, 101}, {"max-length-bytes", 1000, 0, 6},
		{"max-length", 0, 0, -4}, {"max-length-bytes", 50, 0, -4},
	} {
		var b message.TableBuilder
		b.Int64(c.setting, c.value)
		table, _ := b.Table()
		value, _ := table.Get(c.setting)
		var d demand
		d.limits.noteMessages([]*heldMessage{{in: message.Published{Body: make([]byte, 100)}}}, true)
		d.limits.noteSettings([]queue.Setting{{Name: c.setting, Ranked: []policy.Choice{{Value: value}}}})
		if space := roomAfterBurst(&d, c.credit); space != c.space {
			t.Errorf("%+v: the room is %d", c, space)
		}
	}
}

func TestDroppedMessagesPauseTheReadAhead(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		for reason, first := range map[topic.Reason]int{topic.EndExpired: 0, topic.EndMaxLength: 0, topic.EndAcknowledged: 100} {
			var d demand
			for _, want := range []int{first, 100} {
				d.limits.noteEnds([]topic.EndCount{{Reason: reason, Messages: 100}})
				if space := roomAfterBurst(&d, 4); space != want {
					t.Errorf("%v: the room is %d, want %d", reason, space, want)
				}
				time.Sleep(readAheadPause + time.Second)
			}
		}
	})
}

func TestAReadAheadThatMayHaveExpiredIsNotReplaced(t *testing.T) {
	t.Parallel()
	d := demand{pending: 100, stored: time.Now().Add(-readAheadTTLMin)}
	if space := d.capacityFor(0, 0, 1000).space; space != 0 {
		t.Errorf("the room is %d", space)
	}
}
