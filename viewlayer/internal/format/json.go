package format

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"unicode/utf8"
)

const (
	// ValuesMax bounds the values of a JSON text, and so its decoded size.
	ValuesMax = 200_000
	// Validators compute with exact fractions, which long numbers and large exponents make slow.
	digitsMax, exponentDigitsMax = 400, 3
)

// CompactJSON returns a schema in JSON without white space and comments, and its decoded value.
func CompactJSON(text string) (compact string, value any, err error) {
	if text, err = Clean(text); err != nil {
		return "", nil, err
	}
	raw := blankComments([]byte(text))
	value, _, wrong := DecodeJSON(raw)
	if wrong != nil {
		return "", nil, fmt.Errorf("the schema %s", wrong.Reason)
	}
	var b bytes.Buffer
	err = json.Compact(&b, raw)
	return b.String(), value, err
}

// blankComments overwrites the comments that Java's Avro parser and many editors allow in JSON.
func blankComments(text []byte) []byte {
	for i := 0; i < len(text); i++ {
		length := 0
		switch rest := text[i:]; {
		case rest[0] == '"':
			for i++; i < len(text) && text[i] != '"'; i++ {
				if text[i] == '\\' {
					i++
				}
			}
		case bytes.HasPrefix(rest, []byte("//")):
			line, _, _ := bytes.Cut(rest, []byte("\n"))
			length = len(line)
		case bytes.HasPrefix(rest, []byte("/*")):
			inner, _, isClosed := bytes.Cut(rest[2:], []byte("*/"))
			if !isClosed {
				return text
			}
			length = len(inner) + 4
		}
		for j := i; j < i+length; j++ {
			if text[j] != '\n' {
				text[j] = ' '
			}
		}
	}
	return text
}

// SortedJSON returns a decoded value as JSON whose keys are sorted.
func SortedJSON(value any) string {
	text, _ := json.Marshal(value) // cannot fail: the value has only the types of DecodeJSON
	return string(text)
}

// DecodeJSON decodes a text as package json does with UseNumber, within the limits on depth, values
// and numbers. It also returns how many values the text has.
func DecodeJSON(text []byte) (value any, values int, err *MismatchError) {
	if !json.Valid(text) {
		return nil, 0, syntaxError(text)
	}
	if !utf8.Valid(text) {
		return nil, 0, Mismatch("is not in UTF-8")
	}
	d := decoder{text: string(text)}
	value = d.value(0)
	return value, d.values, d.err
}

func syntaxError(text []byte) *MismatchError {
	err := json.Unmarshal(text, new(json.RawMessage))
	if wrong, is := errors.AsType[*json.SyntaxError](err); is {
		return Mismatch("is not JSON: %v in line %d", err, 1+bytes.Count(text[:max(wrong.Offset-1, 0)], []byte("\n")))
	}
	return Mismatch("is not JSON: %v", err)
}

// decoder builds the values of valid JSON. Its strings share the memory of the text.
type decoder struct {
	text   string
	at     int
	values int
	err    *MismatchError
}

// next skips white space and separators, and returns the byte after them.
func (d *decoder) next() byte {
	for ; ; d.at++ {
		if c := d.text[d.at]; c > ' ' && c != ',' && c != ':' {
			return c
		}
	}
}

func (d *decoder) value(depth int) any {
	if d.values++; d.values > ValuesMax {
		d.err = Mismatch("has more than %d values", ValuesMax)
		return nil
	} else if depth > DepthMax {
		d.err = TooDeep()
		return nil
	}
	switch d.next() {
	case '"':
		return d.string()
	case '{':
		object := map[string]any{}
		for d.at++; d.err == nil && d.next() != '}'; {
			name := d.string()
			object[name] = d.value(depth + 1)
		}
		d.at++
		return object
	case '[':
		array := []any{}
		for d.at++; d.err == nil && d.next() != ']'; {
			array = append(array, d.value(depth+1))
		}
		d.at++
		return array
	case 't':
		d.at += len("true")
		return true
	case 'f':
		d.at += len("false")
		return false
	case 'n':
		d.at += len("null")
		return nil
	}
	return d.number()
}

func (d *decoder) string() (s string) {
	from := d.at
	end := from + 1 + strings.IndexByte(d.text[from+1:], '"')
	if s = d.text[from+1 : end]; strings.IndexByte(s, '\\') >= 0 {
		for end = from + 1; d.text[end] != '"'; end++ {
			if d.text[end] == '\\' {
				end++
			}
		}
		var unescaped string
		json.Unmarshal([]byte(d.text[from:end+1]), &unescaped) // the text is valid
		s = unescaped
	}
	d.at = end + 1
	return s
}

func (d *decoder) number() json.Number {
	from, exponent := d.at, ""
	for d.at < len(d.text) && strings.IndexByte("0123456789.-+eE", d.text[d.at]) >= 0 {
		d.at++
	}
	number := d.text[from:d.at]
	if e := strings.IndexAny(number, "eE"); e >= 0 {
		exponent = strings.TrimLeft(number[e+1:], "+-0")
	}
	if len(number) > digitsMax || len(exponent) > exponentDigitsMax {
		d.err = Mismatch("has a number with more than %d digits, or an exponent beyond 999", digitsMax)
	}
	return json.Number(number)
}
