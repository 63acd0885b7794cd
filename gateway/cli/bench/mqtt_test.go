package bench

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

func TestMQTTSettingsAreChecked(t *testing.T) {
	t.Parallel()
	good := MQTT{URL: "mqtt://a, mqtt://u:p@b:1", Topic: "t", Version: "3.1.1", QoS: 2, Backlog: 1}
	if err := good.Check(); err != nil || good.Name() != "a:1883, b:1" {
		t.Errorf("got %q, %v", good.Name(), err)
	}
	for want, spoil := range map[string]func(*MQTT){
		"mqtt://": func(m *MQTT) { m.URL = "a:1883" },
		"version": func(m *MQTT) { m.Version = "4" },
		"QoS":     func(m *MQTT) { m.QoS = 3 },
		"backlog": func(m *MQTT) { m.Backlog = 0 },
		"topic":   func(m *MQTT) { m.Topic = "a/#" },
	} {
		m := good
		spoil(&m)
		if err := m.Check(); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want an error about %s", err, want)
		}
	}
}

func TestPacketIdentifiersWrapAround(t *testing.T) {
	t.Parallel()
	for _, low := range []uint64{0, packetIDs - 1, packetIDs, 1 << 31} {
		for _, n := range []uint64{low, low + 1, low + packetIDs - 1} {
			if got := numberOf(uint16(n%packetIDs)+1, low); got != n {
				t.Errorf("message %d is taken for %d in a window from %d", n, got, low)
			}
		}
	}
}

func TestBacklogHoldsAPublisherUntilSubscribersHaveAMessage(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		b := backlog{limit: 3, subscribers: 2, shrunk: make(chan struct{}, 1)}
		b.delivered()
		if n := b.capacity(t.Context(), 3, time.Minute); n != 0 {
			t.Errorf("room for %d with a full backlog", n)
		}
		time.AfterFunc(time.Second, b.delivered)
		if n := b.capacity(t.Context(), 3, time.Minute); n != 1 {
			t.Errorf("room for %d after one message reached both subscribers", n)
		}
	})
}
