package mqtt

import (
	"fmt"
	"time"

	"github.com/polylog-broker/polylog/viewlayer/message"
)

// systemEvery is Mosquitto's default interval.
const systemEvery = 10 * time.Second

// PublishSystem sends this node's $SYS topics to their subscribers, and returns the delay before
// the next call.
func (s *Server) PublishSystem() (next time.Duration) {
	s.loads.sample(s.counters(s.Stats()))
	if s.opts.Sessions.HasSystemSubscribers() {
		s.opts.Sessions.Announce(s.systemMessages())
	}
	return systemEvery
}

// systemMessages returns the statistics under the names that dashboards know from Mosquitto.
func (s *Server) systemMessages() (messages []message.MQTT) {
	add := func(name string, value any) {
		messages = append(messages,
			message.MQTT{Topic: []byte("$SYS/broker/" + name), Payload: fmt.Append(nil, value), Retain: true})
	}
	f := s.Stats()
	add("version", "polylog version "+s.opts.Version)
	add("uptime", fmt.Sprintf("%d seconds", time.Since(s.started)/time.Second))
	add("clients/connected", f.Connected)
	add("clients/disconnected", f.Offline)
	add("clients/total", f.Sessions)
	add("retained messages/count", f.Retained)
	add("subscriptions/count", f.Subscriptions)
	for _, c := range s.counters(f) {
		add(c.topic, c.value)
		s.loads.report(c, add)
	}
	return messages
}

func (s *Server) counters(f Stats) []counter {
	return []counter{
		{"messages/received", "messages/received", s.packetsRead.Load()},
		{"messages/sent", "messages/sent", s.answers.Load() + f.Delivered},
		{"publish/messages/received", "publish/received", f.Published},
		{"publish/messages/sent", "publish/sent", f.Delivered},
		{"publish/messages/dropped", "publish/dropped", f.Dropped},
		{"bytes/received", "bytes/received", f.BytesRead},
		{"bytes/sent", "bytes/sent", f.BytesWritten},
	}
}
