package amqp10

import "github.com/polylog-broker/polylog/protocols/amqp10/wire"

// A client may take frames as small as 512 bytes. Transfers are split (outgoing.go), and the
// description of an error is short enough. The other frames that can grow are checked here.

// fits reports whether the client takes the frame of a performative.
func (c *connection) fits(p wire.Performative) bool {
	return len(wire.AppendFrame(nil, 0, p)) <= c.frameMax
}

// fitting returns an error, which may be nil, without its info unless the client's frames have room
// for both. The description says the same.
func (c *connection) fitting(e *wire.Error) *wire.Error {
	if e == nil || len(e.Description)+e.Info.Size()+errorFrameBytes <= c.frameMax {
		return e
	}
	return &wire.Error{Condition: e.Condition, Description: e.Description}
}

// errorFrameBytes is the most that a frame has beside the description and the info of its error.
const errorFrameBytes = wire.MinMaxFrameSize - descriptionMax - len("...")

// errAttachSize refuses a link. The answer to an attach repeats its name, addresses and filters.
func (c *connection) errAttachSize() error {
	return raise(wire.FrameSizeTooSmall, "the answer to the attach does not fit into the client's max-frame-size of %d bytes", c.frameMax)
}
