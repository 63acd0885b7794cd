package mqtt

import (
	"time"

	"github.com/polylog-broker/polylog/logstore/budget"
)

const (
	calmBytes = 256       // the buffer size of an idle connection
	busyBytes = 512 << 10 // the most that is read and stored at once, except for a larger packet
	calmReads = 16        // after this many reads, the buffer shrinks to the size that they needed

	shrinkAfter = 30 * time.Second // a large buffer shrinks after the client has been idle this long
)

// input is a connection's read buffer. It starts much smaller than a stream.Reader, because most
// MQTT clients are idle, and grows larger, because one read becomes one transaction.
type input struct {
	buf         []byte
	from, to    int             // buf[from:to] is read and not handled
	reads, peak int             // the number of reads and the highest fill level since the last resize check
	account     *budget.Account // counts the buffer, up to busyBytes
}

func (in *input) pending() []byte { return in.buf[in.from:in.to] }

// take consumes a packet of this size, or returns false if it has not completely arrived.
func (in *input) take(size int) bool {
	whole := size <= in.to-in.from
	if whole {
		in.from += size
	}
	return whole
}

// capacity returns the space into which the rest of a packet of this size is read. Earlier packets
// become invalid. The buffer grows only as it fills up, so a length that a client merely claims
// costs nothing.
func (in *input) capacity(size int) []byte {
	rest, want := in.pending(), max(len(in.buf), calmBytes)
	switch {
	case 3*in.to >= 2*want && want < max(busyBytes, size): // a WebSocket read never fills the buffer completely
		want = min(4*want, max(busyBytes, size))
	case in.reads >= calmReads:
		if 4*in.peak < want {
			want = max(2*in.peak, calmBytes)
		}
		in.reads, in.peak = 0, 0
	}
	if want = in.afford(want, size); want != len(in.buf) {
		old := in.buf
		in.buf = budget.SpareBuffer(want)[:want]
		copy(in.buf, rest)
		budget.Recycle(old)
	} else if in.from > 0 {
		copy(in.buf, rest)
	}
	in.from, in.to = 0, len(rest)
	return in.buf[in.to:]
}

// afford returns how much of the wanted buffer the connection may have. A reserved packet of this
// size always fits. Anything more is optional, and the budget may refuse it.
func (in *input) afford(want, size int) int {
	needed := budget.Small
	if len(in.pending()) >= budget.Small {
		needed = size
	}
	if optional := min(want, busyBytes); in.account.TrySet(optional) {
		return min(want, max(optional, needed))
	}
	return min(want, needed)
}

// add records that n bytes were read into the buffer.
func (in *input) add(n int) {
	in.to += n
	in.reads, in.peak = in.reads+1, max(in.peak, in.to)
}

func (in *input) canShrink() bool { return len(in.buf) > calmBytes && in.from == in.to }

// calm shrinks the buffer at the next read, if the last read was small.
func (in *input) calm() { in.reads, in.peak = calmReads, in.to }

// keep replaces the buffer with a new one, so that the packets in the old one stay valid.
func (in *input) keep() {
	rest := in.pending()
	in.buf = make([]byte, max(len(rest), calmBytes))
	in.from, in.to = 0, copy(in.buf, rest)
}
