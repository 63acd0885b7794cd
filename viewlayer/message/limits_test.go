package message_test

import (
	"math"
	"strings"
	"testing"

	"github.com/polylog-broker/polylog/viewlayer/message"
	"github.com/polylog-broker/polylog/viewlayer/message/mappingcases"
)

// delivered returns the properties that AMQP gets of a Kafka record, and their size.
func delivered(t *testing.T, c *message.Converter, in mappingcases.Record, o message.Origin) (p message.Properties, size int) {
	t.Helper()
	rec, ts := produce(t, in)
	var d message.Delivered
	if err := c.ToAMQP(rec, ts, o, &d); err != nil {
		t.Fatal(err)
	}
	if err := p.Parse(d.Properties); err != nil {
		t.Fatal(err)
	}
	return p, len(d.Properties)
}

func TestTimeAfterTheYear9999IsOnlyAHeader(t *testing.T) {
	t.Parallel()
	for ms, want := range map[int64]bool{
		0: true, 253402300799999: true, 253402300800000: false, mappingcases.Time * 1e3: false, mappingcases.Time * 1e6: false, math.MaxInt64: false,
	} {
		p, _ := delivered(t, new(message.Converter), mappingcases.Record{Time: ms}, here)
		header, _ := p.Headers.Get(message.HeaderTimestampMs)
		if n, ok := header.Int(); !ok || n != ms || p.Has(message.FlagTimestamp) != want {
			t.Errorf("time %d: the header is %d, the flags are %#x", ms, n, p.Flags)
		}
	}
}

func TestHeadersAreOmittedOnlyWhenTheFrameIsFull(t *testing.T) {
	t.Parallel()
	limited := message.Converter{PropertiesMax: 4076}
	o := here
	o.Retained, o.Counted, o.Acquired, o.Failed = true, true, 1, 1
	for n := 3000; n < 4200; n++ {
		in := mappingcases.Record{Key: make([]byte, n), Time: mappingcases.Time, Headers: []mappingcases.Header{
			{Key: "type", Value: []byte(strings.Repeat("t", 255))}, {Key: "a", Value: make([]byte, 200)},
		}}
		_, whole := delivered(t, new(message.Converter), in, o)
		p, size := delivered(t, &limited, in, o)
		_, omitted := p.Headers.Get(message.HeaderOmitted)
		if size > limited.PropertiesMax || omitted != (whole > limited.PropertiesMax) {
			t.Fatalf("%d of %d bytes are delivered; headers are said to be omitted: %v", size, whole, omitted)
		}
	}
}

func TestBinaryRoutingKeyComesBack(t *testing.T) {
	t.Parallel()
	in := &message.Published{Exchange: []byte("ex"), RoutingKey: []byte("\xff"), Properties: []byte{0, 0}, Body: []byte("body")}
	var c message.Converter
	var d message.Delivered
	rec, ts := publish(t, &c, in, mappingcases.Time)
	if err := c.ToAMQP(rec, ts, here, &d); err != nil {
		t.Fatal(err)
	}
	sameMessage(t, &d, in)
}
