package message

import (
	"math"
	"testing"

	"github.com/polylog-broker/polylog/viewlayer/message/amqptype"
)

func TestDelaysOfEveryNumericTypeCount(t *testing.T) {
	const now, refused = 1000, -1
	for name, c := range map[string]struct {
		value []byte
		ms    int64
	}{
		"null":            {amqptype.AppendNull(nil), 0},
		"short":           {amqptype.AppendShort(nil, 5000), 5000},
		"negative":        {amqptype.AppendLong(nil, -5000), 0},
		"huge":            {amqptype.AppendUlong(nil, math.MaxUint64), TTLMax},
		"float":           {amqptype.AppendFloat(nil, 5000.5), 5001},
		"double":          {amqptype.AppendDouble(nil, 5000.01), 5001},
		"infinity":        {amqptype.AppendDouble(nil, math.Inf(1)), TTLMax},
		"timestamp":       {amqptype.AppendTimestamp(nil, 5000), 5000},
		"text":            {amqptype.AppendString(nil, "5000"), 5000},
		"decimal32":       {[]byte{0x74, 0x34, 0, 0, 5}, 5000},
		"large decimal32": {[]byte{0x74, 0x6c, 0xb8, 0x96, 0x7f}, 9999999},
		"decimal64":       {[]byte{0x84, 0x31, 0xa0, 0, 0, 0, 0, 0xc3, 0x55}, 5001},
		"decimal128":      {[]byte{0x94, 0x30, 0x46, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 5}, 5000},
		"decimal NaN":     {[]byte{0x74, 0x7c, 0, 0, 0}, refused},
		"NaN":             {amqptype.AppendDouble(nil, math.NaN()), refused},
		"word":            {amqptype.AppendString(nil, "soon"), refused},
		"boolean":         {amqptype.AppendBool(nil, true), refused},
	} {
		for annotation, want := range map[string]int64{annotationDelay: now + c.ms, annotationTime: c.ms} {
			if c.ms <= 0 {
				want = 0
			} else if c.ms == TTLMax {
				want = now + TTLMax
			}
			b, mark := amqptype.Begin(nil)
			s := Sections{MessageAnnotations: amqptype.MustParse(amqptype.EndMap(append(amqptype.AppendSymbol(b, annotation), c.value...), mark))}
			if due, err := s.Due(now), s.CheckDue(); due != want || (err != nil) != (c.ms == refused) {
				t.Errorf("%s as %s: due at %d, want %d; error %v", annotation, name, due, want, err)
			}
		}
	}
}
