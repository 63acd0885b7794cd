//go:build linux && !portable

package gateway

import (
	"errors"
	"net"
	"time"
)

// notifySystemd sends one datagram of sd_notify(3). Go takes a leading @ for an abstract socket,
// as systemd does.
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
