package mqtt

import (
	"fmt"
	"runtime"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/polylog-broker/polylog/viewlayer/topic"
)

func TestFanOutReadsTheLogOnce(t *testing.T) {
	scene(t, func(t *testing.T, b *broker) {
		b.publish(msg("t=creates the topic", 1))
		var clients []*client
		for range 100 {
			clients = append(clients, b.connect("").subscribe("t", 1))
		}
		b.publish(series("t=%d", 1, 50)...)
		for _, c := range clients {
			expectSeries(t, c.drain(), 50)
		}
		equal(t, "records read", b.sessions.Stats().RecordsRead, 50)
	})
}

func TestSlowSubscriberFallsBehindAndHarmsNobody(t *testing.T) {
	scene(t, func(t *testing.T, b *broker) {
		const n = 500
		quick, slow, lossy := b.connect("a").subscribe("t", 1), b.connect("b").subscribe("t", 1), b.connect("c").subscribe("t", 0)
		resumeSlow, resumeLossy := slow.stall(), lossy.stall()
		b.publish(series("t=%-4000d", 1, n)...)
		expectSeries(t, quick.drain(), n)
		b.server.roster.Each(func(c *connection) {
			if waiting := c.out.Waiting(); waiting > writeBytes+4100 {
				t.Errorf("%d bytes wait for a client", waiting)
			}
		})
		resumeSlow()
		expectSeries(t, slow.drain(), n)
		resumeLossy()
		got, dropped := len(lossy.drain()), int(b.sessions.Stats().Dropped)
		if got < 100 || dropped < 300 || got+dropped != n {
			t.Fatalf("of %d QoS 0 messages %d came and %d were dropped", n, got, dropped)
		}
		if all := b.topics.TakeIncidents(); len(all) != 1 || all[0].Kind != topic.IncidentSlowSubscriber || all[0].Count != int64(dropped) {
			t.Errorf("%d messages were dropped, and the incidents are %+v", dropped, all)
		}
	}, func(s *setup) { s.view.Limits.QoS0Backlog = 100 })
}

func TestClientThatReadsNothingIsCutOff(t *testing.T) {
	scene(t, func(t *testing.T, b *broker) {
		b.connect("a").subscribe("t", 0).stall()
		b.publish(series("t=%-4000d", 1, 50)...)
		time.Sleep(61 * time.Second)
		b.expectNoKeys()
	})
}

func TestReturningDevicesDoNotEachReadTheBacklog(t *testing.T) {
	scene(t, func(t *testing.T, b *broker) {
		const devices, backlog = 10, 8 << 10
		for i := range devices {
			b.connect(fmt.Sprint(i), persistent).subscribe(fmt.Sprintf([]string{"cmd/%d/#", "+/%d/+"}[i%2], 500*i), 1).drop()
		}
		b.publish(series("cmd/%d/reboot=now", 1, backlog)...)
		for i := range devices {
			b.connect(fmt.Sprint(i), persistent).expect(fmt.Sprintf("cmd/%d/reboot=now q1 #1", 500*i))
			time.Sleep(3 * time.Second) // for the cache of pages
		}
		if read := b.sessions.Stats().RecordsRead; read > 4*backlog {
			t.Fatalf("%d devices read %d records of a backlog of %d", devices, read, backlog)
		}
	})
}

// The test is not parallel, because it measures the memory of the process.
func TestSubscribersShareALargeMessage(t *testing.T) {
	allocated := func() int {
		var m runtime.MemStats
		runtime.ReadMemStats(&m)
		return int(m.TotalAlloc)
	}
	synctest.Test(t, func(t *testing.T) {
		const subscribers = 200
		b := newBroker(t)
		reader, before := b.connect("a").subscribe("t", 1), allocated()
		for i := range subscribers {
			if i == subscribers/2 {
				b.publish(msg("t=before", 1), retained(msg("t="+large, 1)), msg("t=after", 1))
			}
			c := b.connect("")
			c.stall()
			c.subscribe("t", 1)
		}
		if copies := (allocated() - before) / len(large); copies > subscribers/2 {
			t.Errorf("%d subscribers took the memory of %d copies", subscribers, copies)
		}
		equal(t, "all arrives whole", slices.Equal(reader.drain(), []string{"before", large, "after"}), true)
	})
}
