package mqtt

import (
	"fmt"
	"time"

	"github.com/polylog-broker/polylog/viewlayer/message"
)

// systemEvery is Mosquitto's default interval.
const systemEvery = 10 * time.Second

// PublishSystem sends this node's $SYS topics to their subscribers, and returns when it is due again.
func (s *Server) PublishSystem() (next time.Duration) {
	if s.opts.Sessions.HasSystemSubscribers() {
		s.opts.Sessions.Announce(s.systemMessages())
	}
	return systemEvery
}

// systemMessages returns the figures under the names that dashboards know from Mosquitto.
func (s *Server) systemMessages() (messages []message.MQTT) {
	add := func(name string, value any) {
		messages = append(messages,
			message.MQTT{Topic: []byte("$SYS/broker/" + name), Payload: fmt.Append(nil, value), Retain: true})
	}
	f := s.Figures()
	add("version", "polylog version "+s.opts.Version)
	add("uptime", fmt.Sprintf("%d seconds", time.Since(s.started)/time.Second))
	add("clients/connected", f.Connected)
	add("clients/total", f.Sessions)
	add("retained messages/count", f.Retained)
	add("messages/received", s.packetsRead.Load())
	add("messages/sent", s.answers.Load()+f.Delivered)
	add("subscriptions/count", f.Subscriptions)
	add("publish/messages/received", f.Published)
	add("publish/messages/sent", f.Delivered)
	add("publish/messages/dropped", f.Dropped)
	add("bytes/received", f.BytesRead)
	add("bytes/sent", f.BytesWritten)
	return messages
}
