package amqptype

import (
	"errors"
	"fmt"
	"unicode/utf8"
)

const (
	// DepthMax limits the nesting of lists, maps and arrays.
	DepthMax = 40
	// descriptorsMax limits the descriptors of one value. Most decoders recurse for each.
	descriptorsMax = 4
	// WeightlessMax limits the zero-width array elements, such as nulls, in a whole value. Ten bytes
	// could otherwise encode billions of them.
	WeightlessMax = 4096
)

var (
	errCutOff     = errors.New("a value is cut off")
	errDepth      = fmt.Errorf("lists, maps and arrays are nested more than %d deep", DepthMax)
	errWeightless = fmt.Errorf("arrays have more than %d zero-width elements", WeightlessMax)
)

// Parse takes the value at the start of b, checks it, and returns what follows it.
func Parse(b []byte) (v Value, rest []byte, err error) {
	var p Parser
	return p.Parse(b)
}

// Parser parses values that belong together, such as the sections of a message. WeightlessMax
// applies to all of them together.
type Parser struct{ weightless int }

// Parse does what the function Parse does.
func (p *Parser) Parse(b []byte) (v Value, rest []byte, err error) {
	if rest, err = v.take(b); err == nil {
		err = v.check(0, &p.weightless)
	}
	if err != nil {
		return Value{}, b, err
	}
	return v, rest, nil
}

// MustParse returns the value that the caller has just encoded. It panics on any other bytes.
func MustParse(b []byte) Value {
	v, rest, err := Parse(b)
	if err != nil || len(rest) > 0 {
		panic(fmt.Sprintf("an encoded value has %d bytes too many, or is malformed: %v", len(rest), err))
	}
	return v
}

// take sets v to the value at the start of b, without validating its contents.
func (v *Value) take(b []byte) (rest []byte, err error) {
	if rest, err = v.takeConstructor(b); err != nil {
		return nil, err
	}
	return v.takeBody(rest)
}

func (v *Value) takeConstructor(b []byte) (rest []byte, err error) {
	rest = b
	for n := 0; len(rest) > 1 && rest[0] == codeDescribed; n++ {
		if n == descriptorsMax {
			return nil, fmt.Errorf("a value has more than %d descriptors", descriptorsMax)
		}
		descriptor := Value{code: rest[1]}
		if kind := kinds[descriptor.code]; kind == 0 || kind >= List {
			return nil, fmt.Errorf("a descriptor has the invalid format code %#02x", descriptor.code)
		}
		if rest, err = descriptor.takeBody(rest[2:]); err != nil {
			return nil, err
		}
		if err := descriptor.checkSimple(); err != nil {
			return nil, err
		}
	}
	if len(rest) == 0 {
		return nil, errCutOff
	}
	v.descriptors, v.code = b[:len(b)-len(rest)], rest[0]
	if kinds[v.code] == 0 {
		return nil, fmt.Errorf("the format code %#02x is unknown", v.code)
	}
	return rest[1:], nil
}

func (v *Value) takeBody(b []byte) (rest []byte, err error) {
	n := uint64(width(v.code))
	if isSized(v.code) && n <= uint64(len(b)) {
		n += bigEndian(b[:n])
	}
	if n > uint64(len(b)) {
		return nil, errCutOff
	}
	v.body = b[:n:n]
	return b[n:], nil
}

func (v *Value) checkSimple() error {
	switch kind := kinds[v.code]; {
	case (kind == String || kind == Symbol) && !utf8.Valid(v.body[width(v.code):]):
		return fmt.Errorf("a %v is not UTF-8", kind)
	case v.code == codeBool && v.body[0] > 1:
		return fmt.Errorf("a boolean has the invalid value %d", v.body[0])
	}
	return nil
}

// check validates the contents of v, which is at the given nesting depth.
func (v *Value) check(depth int, weightless *int) (err error) {
	if v.code < codeList {
		return v.checkSimple()
	}
	if depth == DepthMax {
		return errDepth
	}
	kind, w := kinds[v.code], width(v.code)
	if len(v.body) < 2*w {
		return errCutOff
	}
	count, rest := bigEndian(v.body[w:2*w]), v.body[2*w:]
	if kind == Map && count%2 != 0 {
		return errors.New("a map has a key without a value")
	}
	var element Value
	if kind == Array && (count > 0 || len(rest) > 0) { // some encoders give an empty array no type
		if rest, err = element.takeConstructor(rest); err != nil {
			return err
		}
		if width(element.code) == 0 {
			if *weightless += int(min(count, WeightlessMax+1)); *weightless > WeightlessMax {
				return errWeightless
			}
		}
	}
	for range count {
		if kind == Array {
			rest, err = element.takeBody(rest)
		} else {
			rest, err = element.take(rest)
		}
		if err == nil {
			err = element.check(depth+1, weightless)
		}
		if err != nil {
			return err
		}
	}
	if len(rest) > 0 {
		return fmt.Errorf("%d bytes follow the last element of a %v", len(rest), kind)
	}
	return nil
}
