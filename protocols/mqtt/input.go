package mqtt

import "io"

const (
	calmBytes = 256       // the buffer of an idle connection
	busyBytes = 512 << 10 // the most that is read, and so stored, at once, except for a larger packet
	calmReads = 16        // after so many reads the buffer shrinks to what they needed
)

// input is a connection's read buffer. It starts much smaller than a stream.Reader, because most
// MQTT clients are idle, and grows larger, because one read becomes one transaction.
type input struct {
	buf         []byte
	from, to    int // buf[from:to] is read and not handled
	reads, peak int // since the last look at the size: the number of reads, and the highest fill
}

func (in *input) pending() []byte { return in.buf[in.from:in.to] }

// fill reads once, towards a packet of this size. Earlier packets are invalid afterwards. The buffer
// grows only when it was full, so a length that a client merely claims costs nothing.
func (in *input) fill(src io.Reader, size int) (int, error) {
	rest, want := in.pending(), max(len(in.buf), calmBytes)
	switch {
	case in.to == want:
		want = min(4*want, max(busyBytes, size))
	case len(rest) == 0 && want > busyBytes:
		want = calmBytes
	case in.reads >= calmReads:
		if 4*in.peak < want {
			want = max(2*in.peak, calmBytes)
		}
		in.reads, in.peak = 0, 0
	}
	if want != len(in.buf) {
		in.buf = make([]byte, want)
		copy(in.buf, rest)
	} else if in.from > 0 {
		copy(in.buf, rest)
	}
	n, err := src.Read(in.buf[len(rest):])
	in.from, in.to = 0, len(rest)+n
	in.reads, in.peak = in.reads+1, max(in.peak, in.to)
	if n > 0 {
		return n, nil // an error that came with the bytes comes again
	}
	return 0, err
}

// calm shrinks the buffer at the next read, if the last read was small.
func (in *input) calm() { in.reads, in.peak = calmReads, in.to }

// keep gives up the buffer, so that the packets in it stay valid.
func (in *input) keep() {
	rest := in.pending()
	in.buf = make([]byte, len(rest)+calmBytes)
	in.from, in.to = 0, copy(in.buf, rest)
}
