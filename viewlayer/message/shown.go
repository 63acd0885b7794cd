package message

import (
	"math/bits"
	"strconv"

	"github.com/polylog-broker/polylog/logstore/record"
)

// The properties timestamp and user-id are stored in the reserved header, where the broker checks
// the user-id. Kafka consumers get a copy of each as a plain header, after the readable properties.
// The broker never reads the copies.

// appendShown adds the copies, unless the message has a header of the same name.
func (c *Converter) appendShown(props *Properties) {
	for _, flag := range [...]uint16{FlagTimestamp, FlagUserID} {
		name := propertyKeys[bits.LeadingZeros16(flag)]
		if !props.Has(flag) || props.Has(FlagHeaders) && props.Headers.has(name) {
			continue
		}
		var value []byte
		if start := len(c.text); flag == FlagTimestamp {
			c.text = strconv.AppendUint(c.text, props.Timestamp, 10)
			value = c.text[start:len(c.text):len(c.text)]
		} else {
			value = c.valid(props.UserID)
		}
		c.headers = append(c.headers, record.RecordHeader{Key: name, Value: value})
	}
}

// areShown reports whether the n headers after the first skip are such copies.
func areShown(plain record.HeaderIter, skip, n int, flags uint16) bool {
	flags |= FlagUserID // DropOtherUsers leaves the copy
	for range skip {
		plain.Next()
	}
	for _, flag := range [...]uint16{FlagTimestamp, FlagUserID} {
		if next := plain; n > 0 && flags&flag != 0 && next.Next() && string(next.Header().Key) == propertyName(flag) {
			plain, n = next, n-1
		}
	}
	return n == 0
}
