package websocket

import (
	"context"
	"io"
	"net"
	"testing"

	"github.com/gobwas/ws"
	"github.com/gobwas/ws/wsutil"
)

func TestBytesPassInBothDirections(t *testing.T) {
	near, far := net.Pipe()
	defer near.Close()
	go func() {
		c := Server(far, &Options{Subprotocols: []string{"mqtt"}})
		defer c.Close()
		io.Copy(c, c)
	}()
	dial := func(context.Context, string, string) (net.Conn, error) { return near, nil }
	_, _, _, err := ws.Dialer{Protocols: []string{"mqtt"}, NetDial: dial}.Dial(t.Context(), "ws://localhost/")
	if err == nil {
		err = wsutil.WriteClientBinary(near, []byte("echo"))
	}
	if err != nil {
		t.Fatal(err)
	}
	if got, err := wsutil.ReadServerBinary(near); string(got) != "echo" {
		t.Errorf("got %q, %v", got, err)
	}
}
