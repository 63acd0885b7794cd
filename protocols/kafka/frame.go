package kafka

// frame is the memory of one request, without its size field. The frames of Produce and Fetch are
// pooled, because they can be large and nothing keeps references into them. Other frames are left
// to the garbage collector.
type frame struct{ bytes []byte }

var spareFrames spares[frame]

// trustedFrame is how much memory is allocated based only on the size that a client announces.
// Beyond it, memory grows with the received bytes. It is also the amount that is read at a time,
// which must arrive within the stall timeout.
const trustedFrame = 1 << 20

const largestSpareFrame = 4 << 20

func takeFrame(size int) *frame {
	if size < 4<<10 {
		return &frame{bytes: make([]byte, 0, size)} // this frame is not pooled, so its request may keep references into it
	}
	f := spareFrames.take(min(size, trustedFrame))
	if f == nil || cap(f.bytes) < min(size, trustedFrame) {
		f = &frame{bytes: make([]byte, 0, min(size, trustedFrame))}
	}
	f.bytes = f.bytes[:0]
	return f
}

// grow extends bytes by the next part of a frame whose final length is size, and returns that
// part's length.
func (f *frame) grow(size int) int {
	at := len(f.bytes)
	if at == cap(f.bytes) {
		f.bytes = append(make([]byte, 0, min(size, 4*at)), f.bytes...)
	}
	n := min(size, cap(f.bytes), at+trustedFrame) - at
	f.bytes = f.bytes[:at+n]
	return n
}

func (f *frame) giveBack() {
	if cap(f.bytes) >= 4<<10 && cap(f.bytes) <= largestSpareFrame {
		spareFrames.put(min(cap(f.bytes), trustedFrame), f)
	}
}
