//go:build linux && !portable

package server

import (
	"errors"
	"net"
	"time"
)

// notifySystemd sends one sd_notify(3) datagram. Like systemd, Go treats a leading @ as an abstract
// socket.
func notifySystemd(socket, state string) error {
	conn, err := net.Dial("unixgram", socket)
	if err != nil {
		return err
	}
	if err = conn.SetWriteDeadline(time.Now().Add(5 * time.Second)); err == nil {
		_, err = conn.Write([]byte(state))
	}
	return errors.Join(err, conn.Close())
}
