package amqp

import (
	"bytes"
	"encoding/binary"

	"github.com/polylog-broker/polylog/protocols/amqp/wire"
	"github.com/polylog-broker/polylog/viewlayer/access"
	"github.com/polylog-broker/polylog/viewlayer/message"
)

// external is the SASL mechanism with which a client logs in by certificate.
const external = "EXTERNAL"

// mechanisms returns the SASL mechanisms for connection.start, separated by spaces.
func (c *connection) mechanisms() string {
	if access.CertificateName(c.sock) != "" {
		return "PLAIN AMQPLAIN " + external
	}
	return "PLAIN AMQPLAIN"
}

func (c *connection) credentials(mechanism string, response []byte) (user, password string, err error) {
	switch mechanism {
	case "PLAIN": // RFC 4616: authorization identity, NUL, user, NUL, password
		parts := bytes.SplitN(response, []byte{0}, 3)
		if len(parts) != 3 {
			return "", "", raise(wire.SyntaxErrorCode, "a PLAIN response must have three NUL-separated parts, got %d", len(parts))
		}
		return string(parts[1]), string(parts[2]), nil
	case "AMQPLAIN": // a field table without its length
		t, _, err := message.ParseTable(append(binary.BigEndian.AppendUint32(nil, uint32(len(response))), response...))
		if err != nil {
			return "", "", err
		}
		login, _ := t.Get("LOGIN")
		word, _ := t.Get("PASSWORD")
		u, ok1 := login.Text()
		p, ok2 := word.Text()
		if !ok1 || !ok2 {
			return "", "", raise(wire.SyntaxErrorCode, "an AMQPLAIN response must have the string fields LOGIN and PASSWORD")
		}
		return string(u), string(p), nil
	}
	return "", "", raise(wire.CommandInvalid, "unknown authentication mechanism '%s'; supported: %s", mechanism, c.mechanisms())
}
