package seed

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"syscall"
	"testing"
)

// FreeAddress returns a loopback address on which nobody listens. The kernel never assigns this
// host or port automatically, so a node can listen there again after a restart.
func FreeAddress(t testing.TB) string {
	host := fmt.Sprintf("127.%d.%d.%d", 1+rand.IntN(254), rand.IntN(256), 1+rand.IntN(254))
	for {
		address := fmt.Sprintf("%s:%d", host, 10_000+rand.IntN(20_000))
		l, err := net.Listen("tcp", address)
		switch {
		case errors.Is(err, syscall.EADDRINUSE):
			continue
		case errors.Is(err, syscall.EADDRNOTAVAIL): // macOS and FreeBSD have one loopback address only
			host = "127.0.0.1"
			continue
		case err != nil:
			t.Fatal(err)
		}
		l.Close() // nobody connected
		return address
	}
}
