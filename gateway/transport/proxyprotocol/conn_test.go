package proxyprotocol

import (
	"io"
	"net"
	"net/netip"
	"testing"
)

func TestAHealthCheckIsNeitherServedNorReported(t *testing.T) {
	socket, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer socket.Close()
	ln := &Listener{socket, []netip.Prefix{netip.MustParsePrefix("127.0.0.0/8")}, func(_ net.Addr, err error) { t.Error(err) }, false}
	for sent, want := range map[string]string{"": "", "PROXY UNKNOWN\r\n": "", "PROXY UNKNOWN\r\nAMQP": "AMQP"} {
		proxy, err := net.Dial("tcp", socket.Addr().String())
		if err != nil {
			t.Fatal(err)
		}
		if _, err := io.WriteString(proxy, sent); err != nil {
			t.Fatal(err)
		}
		proxy.Close()
		conn, err := ln.Accept()
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
		isServed := conn.(*Conn).Handshake() == nil
		if got, _ := io.ReadAll(conn); isServed != (want != "") || string(got) != want {
			t.Errorf("%q: served %v, with %q", sent, isServed, got)
		}
	}
}
