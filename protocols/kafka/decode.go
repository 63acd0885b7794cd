package kafka

import (
	"reflect"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/polylog-broker/polylog/protocols/kafka/wire"
)

// These are the worst-case memory sizes of a decoded request, as multiples of its encoded size. The
// claimed factor applies during decoding, to an array that claims as many elements as there are
// bytes left. The real factor applies to a well-formed request, with an array of the smallest
// possible elements.
const (
	claimedPerByte = 50
	realPerByte    = 10
)

// decode reads a request from its body, and returns its memory size. Like Kafka, it ignores
// trailing bytes, because librdkafka sends some with Metadata and AlterUserScramCredentials.
func (c *connection) decode(req kmsg.Request, body []byte) (held int64, err error) {
	if req.Key() == int16(kmsg.Produce) {
		// Produce needs no decoding memory in advance: its records are not decoded, and its array lengths
		// are checked first.
		arrays, err := wire.CheckProduce(body, req.GetVersion())
		if err != nil {
			return 0, err
		}
		return int64(len(body)) + arrays, decode(req, body)
	}
	err = c.server.withScratch(c.ctx, claimedPerByte*len(body), func() error { return decode(req, body) })
	return realPerByte*int64(len(body)) + 1<<10, err
}

func decode(req kmsg.Request, body []byte) error {
	if err := req.ReadFrom(body); err != nil {
		return requestErrorf("decoding the body of %s v%d: %v", kmsg.NameForKey(req.Key()), req.GetVersion(), err)
	}
	// CheckProduce has checked the strings of Produce, which is too frequent for reflection.
	if len(body) > stringMax && req.Key() != int16(kmsg.Produce) && hasLongString(reflect.ValueOf(req)) {
		return requestErrorf("%s v%d has a string over %d bytes", kmsg.NameForKey(req.Key()), req.GetVersion(), stringMax)
	}
	return nil
}
