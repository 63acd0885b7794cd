package avro

import (
	"encoding/base64"
	"encoding/binary"
	"encoding/json"
	"math"
	"strconv"
	"time"

	"github.com/twmb/avro"

	"github.com/polylog-broker/polylog/viewlayer/internal/format"
)

// Avro's own JSON shows a decimal as escaped bytes and a time as a number. This format is meant to
// be read by people.

const (
	shownMax   = 8 * format.ShownMax // bytes of JSON, which repeats the names of fields
	decimalMax = 64                  // bytes, and digits after the point
)

func (s *schema) JSON(payload []byte, _ []int) ([]byte, error) {
	if len(payload) > format.ShownMax {
		return nil, format.ErrTooLargeToShow
	}
	err := s.walk(payload)
	if s.root.kind == kindBytes && (err != nil || s.root.logical == "") { // see Check
		return json.Marshal(showBytes(s.root, payload))
	} else if err != nil {
		return nil, err
	}
	p := printer{walker: walker{rest: payload}}
	p.print(s.root)
	if len(p.out) > shownMax {
		return nil, format.ErrTooLargeToShow
	}
	return p.out, nil
}

// printer walks a payload that has been checked, so it ignores errors.
type printer struct {
	walker
	out []byte
}

func (p *printer) add(value any) {
	text, err := json.Marshal(value)
	if f, is := value.(float64); is && err != nil { // JSON has no infinity
		text = strconv.AppendQuote(nil, strconv.FormatFloat(f, 'g', -1, 64))
	}
	p.out = append(p.out, text...)
}

// item prints a member of an object, or an item of an array if the name is nil.
func (p *printer) item(name *string, n *node) {
	if last := p.out[len(p.out)-1]; last != '{' && last != '[' {
		p.out = append(p.out, ',')
	}
	if name != nil {
		p.add(*name)
		p.out = append(p.out, ':')
	}
	p.print(n)
}

func (p *printer) print(n *node) {
	if len(p.out) > shownMax {
		return
	}
	switch n.kind {
	case kindFixed:
		b, _ := p.take(n.size)
		p.add(showBytes(n, b))
	case kindBoolean:
		b, _ := p.take(1)
		p.add(b[0] == 1)
	case kindBytes:
		b, _ := p.text(false)
		p.add(showBytes(n, b))
	case kindString:
		b, _ := p.text(false)
		p.add(string(b))
	case kindArray:
		p.printBlocks(n, '[', ']')
	case kindMap:
		p.printBlocks(n, '{', '}')
	case kindRecord:
		p.out = append(p.out, '{')
		for i := 0; i < len(n.parts) && len(p.out) <= shownMax; i++ {
			p.item(&n.names[i], n.parts[i])
		}
		p.out = append(p.out, '}')
	case kindUnion:
		branch, _ := p.long()
		p.print(n.parts[branch])
	default:
		number, _ := p.long()
		p.add(showNumber(n, number))
	}
}

func (p *printer) printBlocks(n *node, open, end byte) {
	p.out = append(p.out, open)
	for count, _ := p.long(); count != 0 && len(p.out) <= shownMax; count, _ = p.long() {
		if count < 0 {
			count = -count
			p.long() // the bytes of the block
		}
		for ; count > 0 && len(p.out) <= shownMax; count-- {
			var name *string
			if n.kind == kindMap {
				key, _ := p.text(false)
				name = new(string(key))
			}
			p.item(name, n.parts[0])
		}
	}
	p.out = append(p.out, end)
}

func showBytes(n *node, b []byte) any {
	switch {
	case n == primitives["null"]:
		return nil
	case n == primitives["float"]:
		shortest := strconv.FormatFloat(float64(math.Float32frombits(binary.LittleEndian.Uint32(b))), 'g', -1, 32)
		f, _ := strconv.ParseFloat(shortest, 64)
		return f
	case n == primitives["double"]:
		return math.Float64frombits(binary.LittleEndian.Uint64(b))
	case n.logical == "decimal" && len(b) <= decimalMax && n.scale <= decimalMax:
		return json.Number(avro.RatFromBytes(b, n.scale).FloatString(n.scale))
	}
	return base64.StdEncoding.EncodeToString(b)
}

func showNumber(n *node, number int64) any {
	switch {
	case n.kind == kindEnum:
		return n.names[number]
	case n.logical == "date":
		return time.Unix(number*24*60*60, 0).UTC().Format(time.DateOnly)
	case n.logical == "timestamp-millis":
		return time.UnixMilli(number).UTC().Format(time.RFC3339Nano)
	case n.logical == "timestamp-micros":
		return time.UnixMicro(number).UTC().Format(time.RFC3339Nano)
	}
	return number
}
