package wire

import "math"

// MaxProduceParts limits the topics and partitions of one produce request. A batch for each of that
// many partitions would far exceed any request size, and a request within the limit takes a few MiB
// once decoded.
const MaxProduceParts = 1 << 16

var errParts = errorf("a produce request has more than %d topics and partitions", MaxProduceParts)

// producePartBytes is the memory size of a decoded topic or partition, for accounting.
const producePartBytes = 80

// CheckProduce validates the lengths in the body of a produce request of version 0 to 13, and
// returns how much memory its arrays will take. A body that claims more than it has is an *Error.
// Trailing bytes are ignored.
func CheckProduce(body []byte, version int16) (arrayBytes int64, err error) {
	flexible := version >= 9
	r := Reader{b: body}
	if version >= 3 {
		r.skipString(flexible, "the transactional id")
	}
	r.Skip(2+4, "acks and timeout")
	parts := int64(0)
	for topics := r.arrayLen(flexible, "the count of topics"); topics > 0 && r.err == nil; topics-- {
		if version >= 13 {
			r.Skip(16, "a topic id")
		} else {
			r.skipString(flexible, "a topic's name")
		}
		if parts++; parts > MaxProduceParts {
			return 0, errParts
		}
		for partitions := r.arrayLen(flexible, "the count of partitions"); partitions > 0 && r.err == nil; partitions-- {
			r.Skip(4, "a partition")
			r.skipBytes(flexible, "records")
			if flexible {
				r.SkipTags()
			}
			if parts++; parts > MaxProduceParts {
				return 0, errParts
			}
		}
		if flexible {
			r.SkipTags()
		}
	}
	if flexible {
		r.SkipTags()
	}
	return parts * producePartBytes, r.err
}

// arrayLen reads the length of an array. Null counts as empty.
func (r *Reader) arrayLen(flexible bool, what string) int {
	n := 0
	if flexible {
		n = int(r.Uvarint(what)) - 1
	} else {
		n = int(r.Int32(what))
	}
	if n < -1 || n > len(r.b) {
		r.fail("%s is %d, with %d bytes left", what, n, len(r.b))
	}
	return max(n, 0)
}

func (r *Reader) skipString(flexible bool, what string) {
	if flexible {
		n := max(int(r.Uvarint(what))-1, 0)
		if n > math.MaxInt16 {
			r.fail("%s has %d bytes, but a string can have at most %d", what, n, math.MaxInt16)
		}
		r.Skip(n, what)
		return
	}
	if n := int(r.Int16(what)); n != -1 {
		r.Skip(n, what)
	}
}

func (r *Reader) skipBytes(flexible bool, what string) {
	if flexible {
		r.Skip(max(int(r.Uvarint(what))-1, 0), what)
		return
	}
	if n := int(r.Int32(what)); n != -1 {
		r.Skip(n, what)
	}
}
