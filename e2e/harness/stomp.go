package harness

// addSTOMP has the broker's next start serve STOMP over TCP and WebSocket, and with TLS if the
// broker has that. It uses the environment, so that arguments override it.
func (b *Broker) addSTOMP(host string) (err error) {
	addresses := map[string]*string{"LISTEN": &b.STOMP, "WEBSOCKET": &b.WebSTOMP}
	if b.TLS != nil {
		addresses["LISTEN_TLS"], addresses["WEBSOCKET_TLS"] = &b.TLS.STOMP, &b.TLS.WebSTOMP
	}
	for _, name := range []string{"LISTEN", "WEBSOCKET", "LISTEN_TLS", "WEBSOCKET_TLS"} { // in order, for the simulation
		if a := addresses[name]; a != nil {
			if *a, _, err = freeAddressOf(host); err != nil {
				return err
			}
			b.Setenv("POLYLOG_STOMP_"+name, *a)
		}
	}
	return nil
}
