package mqtt

import (
	"bytes"
	"slices"
	"testing"

	"github.com/polylog-broker/polylog/protocols/mqtt/wire"
)

func TestOnlyAPublishWithQoS0CutsAClosingConnectionOff(t *testing.T) {
	publish := func(qos byte, payload []byte) []byte {
		return (&wire.Publish{Topic: []byte("t"), QoS: qos, PacketID: 1, Payload: payload}).Append(nil, wire.V311)
	}
	unconfirmed, ping := publish(0, nil), []byte{byte(wire.PINGREQ) << 4, 0}
	harmless := slices.Concat(ping, publish(1, bytes.Repeat(unconfirmed, 5000)), ping)
	for _, size := range []int{1, 2, 7, len(harmless)} {
		var d droppedInput
		for piece := range slices.Chunk(harmless, size) {
			if d.scan(piece) {
				t.Fatalf("reads of %d bytes: a payload is taken for a packet", size)
			}
		}
		if !d.scan(unconfirmed[:1]) {
			t.Errorf("reads of %d bytes: the publish is missed", size)
		}
	}
}
