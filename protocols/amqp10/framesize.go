package amqp10

import "github.com/polylog-broker/polylog/protocols/amqp10/wire"

// A client may limit frames to as little as 512 bytes. Transfers are split (outgoing.go), and the
// description of an error is short enough. The other frames that can grow are checked here.

// fits reports whether a performative's frame is within the client's frame size.
func (c *connection) fits(p wire.Performative) bool {
	return len(wire.AppendFrame(nil, 0, p)) <= c.frameMax
}

// fitting removes an error's info if the error would not fit in the client's frames. The
// description has the same information. The error may be nil.
func (c *connection) fitting(e *wire.Error) *wire.Error {
	if e == nil || len(e.Description)+e.Info.Size()+errorFrameBytes <= c.frameMax {
		return e
	}
	return &wire.Error{Condition: e.Condition, Description: e.Description}
}

// errorFrameBytes is the maximum size of a frame without its error's description and info.
const errorFrameBytes = wire.MinMaxFrameSize - descriptionMax - len("...")

// errAttachSize refuses a link whose attach response would be too large. That response repeats the
// link's name, addresses and filters.
func (c *connection) errAttachSize() error {
	return raise(wire.FrameSizeTooSmall, "the answer to the attach does not fit into the client's max-frame-size of %d bytes", c.frameMax)
}
