package config

// STOMP configures the STOMP front-end. Its limits are those of AMQP.
type STOMP struct {
	Listen, ListenTLS       string // empty means disabled
	WebSocket, WebSocketTLS string // empty means disabled
	Anonymous               string // auto, none, local, all
}

func (s *STOMP) isServed() bool { return s.Listen+s.ListenTLS+s.WebSocket+s.WebSocketTLS != "" }
