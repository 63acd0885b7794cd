package history

import (
	"bytes"
	"encoding/binary"
	"io"
	"net"
)

// renumbered is a connection of AMQP 0-9-1 whose channels have high numbers on the wire. Some
// clients let their numbers climb beyond channel-max, which RabbitMQ holds only against the count of
// open channels. Our client library never does.
type renumbered struct {
	net.Conn
	unsent, unread []byte
	hasGreeted     bool
}

// A frame begins with its type, its channel and its size, and has one more byte at its end.
const frameHead, protocolHeader = 7, "AMQP\x00\x00\x09\x01"

func frameSize(head []byte) int { return frameHead + int(binary.BigEndian.Uint32(head[3:])) + 1 }

// renumber is its own inverse.
func renumber(frame []byte) {
	if frame[1] != 0 || frame[2] != 0 {
		frame[1] ^= 0xf8
	}
}

func (c *renumbered) Write(p []byte) (int, error) {
	c.unsent = append(c.unsent, p...)
	whole := 0
	if !c.hasGreeted && bytes.HasPrefix(c.unsent, []byte(protocolHeader)) {
		whole, c.hasGreeted = len(protocolHeader), true
	}
	for rest := c.unsent[whole:]; c.hasGreeted && len(rest) >= frameHead && len(rest) >= frameSize(rest); rest = c.unsent[whole:] {
		renumber(rest)
		whole += frameSize(rest)
	}
	_, err := c.Conn.Write(c.unsent[:whole])
	c.unsent = c.unsent[whole:]
	return len(p), err
}

func (c *renumbered) Read(p []byte) (int, error) {
	if len(c.unread) == 0 {
		frame := make([]byte, frameHead)
		if _, err := io.ReadFull(c.Conn, frame); err != nil {
			return 0, err
		}
		frame = append(frame, make([]byte, frameSize(frame)-frameHead)...)
		if _, err := io.ReadFull(c.Conn, frame[frameHead:]); err != nil {
			return 0, err
		}
		renumber(frame)
		c.unread = frame
	}
	n := copy(p, c.unread)
	c.unread = c.unread[n:]
	return n, nil
}
