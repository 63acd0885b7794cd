package harness

import (
	"errors"
	"io"
	"net"
	"strconv"
	"strings"
)

// RelayInto gives the server its address on the loopback of each node's namespace too, until the
// test ends.
func (s *S3Server) RelayInto(t T, n *Network) {
	t.Helper()
	address := strings.TrimPrefix(s.Endpoint, "http://")
	for i := range n.nodes {
		var l net.Listener
		var err error
		entered := inSpace(n.name+strconv.Itoa(i), func() { l, err = net.Listen("tcp", address) })
		if err = errors.Join(entered, err); err != nil {
			t.Fatalf("relaying the S3 server: %v", err)
		}
		t.Cleanup(func() { l.Close() }) // its connections end with their node
		go func() {
			for node, err := l.Accept(); err == nil; node, err = l.Accept() {
				go relayTo(address, node)
			}
		}()
	}
}

// relayTo ignores errors, because the node sees its connection end.
func relayTo(address string, node net.Conn) {
	defer node.Close()
	server, err := net.Dial("tcp", address)
	if err != nil {
		return
	}
	go func() {
		defer server.Close()
		_, _ = io.Copy(server, node)
	}()
	_, _ = io.Copy(node, server)
}
