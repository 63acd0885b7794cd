package server

import (
	"fmt"
	"io"
	"net"
	"testing"
	"time"

	"golang.org/x/crypto/bcrypt"
)

// Each client has another password, so only its leaving spares its hash.
func TestNoPasswordIsHashedForAClientThatHasLeft(t *testing.T) {
	t.Parallel()
	hash, err := bcrypt.GenerateFromPassword([]byte("pw-00"), bcrypt.DefaultCost)
	if err != nil {
		t.Fatal(err)
	}
	for protocol, login := range map[string]string{
		"mqtt": "\x10\x19\x00\x04MQTT\x04\xc2\x00\x00\x00\x01c\x00\x03app\x00\x05pw-%02d",
		"amqp": "AMQP\x00\x00\x09\x01\x01\x00\x00\x00\x00\x00\x1d\x00\x0a\x00\x0b\x00\x00\x00\x00\x05PLAIN" +
			"\x00\x00\x00\x0a\x00app\x00pw-%02d\x00\xce",
	} {
		b := launch(t, Options{Config: configure(t, settings{"users": fmt.Sprintf("[{name: app, password_hash: %q}]", hash)})})
		const clients = 20
		var conns []*net.TCPConn
		for i := range clients {
			conn, err := net.Dial("tcp", b.Addresses()[protocol])
			if err != nil {
				t.Fatal(err)
			}
			defer conn.Close()
			conn.SetDeadline(time.Now().Add(patience))
			conns = append(conns, conn.(*net.TCPConn))
			fmt.Fprintf(conn, login, i+1)
			conns[i].CloseWrite()
		}
		for _, conn := range conns {
			io.Copy(io.Discard, conn)
		}
		if n := b.logs.FilterMessageSnippet("disconnected before its password was checked").Len(); n == 0 {
			t.Errorf("%s: no hash was spared: %v", protocol, b.logs.All())
		}
	}
}
