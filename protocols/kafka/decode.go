package kafka

import (
	"reflect"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/polylog-broker/polylog/protocols/kafka/wire"
)

// What a decoded request takes, as a multiple of its bytes: claimed is the worst while it is
// decoded (an array that claims as many elements as bytes are left), real is the worst that is left
// of it when it turned out to be well-formed (an array of the smallest elements that there are).
const (
	claimedPerByte = 50
	realPerByte    = 10
)

// decode reads a request from its body, and returns how many bytes it holds. Like Kafka, it ignores
// bytes behind the request: librdkafka sends some with Metadata and AlterUserScramCredentials.
func (c *connection) decode(req kmsg.Request, body []byte) (held int64, err error) {
	if req.Key() == int16(kmsg.Produce) {
		// Its records make it long and are not decoded, its arrays are checked before. So it needs no
		// allowance.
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
