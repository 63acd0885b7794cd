package message

import (
	"math"
	"strconv"

	"github.com/polylog-broker/polylog/logstore/record"
)

// HeaderDelay is the header in which a publisher asks for a delay, in milliseconds. Consumers see
// the value negated, so a message that is forwarded or dead-lettered is not delayed again.
const HeaderDelay = "x-delay"

// Delay returns the milliseconds of an AMQP message's HeaderDelay, at most TTLMax. As in RabbitMQ,
// the result is 0 unless the header is a positive number or a string that holds one.
func (p *Properties) Delay() int64 {
	if !p.Has(FlagHeaders) {
		return 0
	}
	v, _ := p.Headers.Get(HeaderDelay)
	if n, ok := v.Int(); ok {
		return wholeDelay(float64(n))
	}
	if n, scale, ok := v.Decimal(); ok {
		return wholeDelay(float64(n) / math.Pow10(int(scale)))
	}
	if text, ok := v.Bytes(); ok {
		return parseDelay(text)
	}
	ms, _ := v.Float()
	return wholeDelay(ms)
}

// NegateDelay replaces HeaderDelay by its negative. The new headers use the builder's memory.
func (p *Properties) NegateDelay(b *TableBuilder) (err error) {
	ms := p.Delay()
	b.Reset()
	for it := p.Headers.Fields(); it.Next(); {
		switch f := it.Field(); {
		case string(f.Name) != HeaderDelay:
			b.Value(string(f.Name), f.Value)
		case f.Value.Type() == TypeInt64 || ms > math.MaxInt32:
			b.Int64(HeaderDelay, -ms)
		default:
			b.Int32(HeaderDelay, int32(-ms))
		}
	}
	p.Headers, err = b.Table()
	return err
}

// DelayOf is Properties.Delay for a Kafka record. The last header counts, because a producer may
// append its own header to copied ones.
func DelayOf(rec record.Record) (ms int64) {
	for it := rec.Headers(); it.Next(); {
		if h := it.Header(); string(h.Key) == HeaderDelay {
			ms = parseDelay(h.Value)
		}
	}
	return ms
}

func parseDelay(text []byte) int64 {
	ms, err := strconv.ParseFloat(string(text), 64)
	if err != nil {
		return 0
	}
	return wholeDelay(ms)
}

func wholeDelay(ms float64) int64 {
	if ms > 0 && !math.IsInf(ms, 0) {
		return int64(min(math.Ceil(ms), float64(TTLMax)))
	}
	return 0
}
