package api

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"maps"
	"math"
	"net/http"
	"slices"
	"strconv"
	"strings"

	"github.com/polylog-broker/polylog/gateway/web/httpcall"
	"github.com/polylog-broker/polylog/internal/errtype"
	"github.com/polylog-broker/polylog/internal/textfile"
	"github.com/polylog-broker/polylog/viewlayer/message"
)

// BodyMax is the body size limit of a route that has no limit of its own.
const BodyMax = 1 << 20

func tooLarge(limit int64) error {
	return httpcall.Refuse(http.StatusRequestEntityTooLarge, "the body has more than %d MiB", limit>>20)
}

// readBody reads the whole body before the route runs, so that no route can miss a dry run flag in
// it. The body counts against the memory budget until release is called.
func (c *Call) readBody(w http.ResponseWriter) (release func(), err error) {
	release, limit := func() {}, cmp.Or(c.route.BodyMax, BodyMax)
	if c.Request.ContentLength > limit {
		return release, tooLarge(limit)
	}
	if c.Request.ContentLength == 0 || c.route.Method == http.MethodGet {
		return release, nil
	}
	c.Request.Body = http.MaxBytesReader(w, c.Request.Body, limit)
	if release, err = c.holdBody(w, limit); err != nil {
		return release, err
	}
	var all bytes.Buffer
	if c.held.isReserved { // the budget has already granted the announced length
		all.Grow(int(max(c.Request.ContentLength, 0)) + bytes.MinRead)
	}
	if _, err := all.ReadFrom(c.Request.Body); errtype.Is[*http.MaxBytesError](err) {
		return release, tooLarge(limit)
	} else if err != nil {
		return release, BadRequest("reading the body: %v", err)
	}
	c.Body = textfile.ToUTF8(all.Bytes()) // once, so that all checks and the parser see the same bytes
	return release, nil
}

// Fields returns the request's JSON object, whatever its content type. An empty body has no fields.
func (c *Call) Fields() (*Fields, error) { return c.DecodeFields(c.Body) }

func (c *Call) DecodeFields(text []byte) (*Fields, error) {
	if err := c.HoldDecoded(text); err != nil || len(text) == 0 {
		return &Fields{}, err
	}
	f, err := ParseFields(text)
	if err == nil { // parsing the parameters has recorded any dry run flag
		maps.DeleteFunc(f.Values, func(name string, _ any) bool { return httpcall.NamesDryRun(name) })
	}
	return f, err
}

func ParseFields(text []byte) (*Fields, error) {
	values, err := ParseObject[any](text)
	if err != nil {
		return nil, err
	}
	return &Fields{Values: values}, nil
}

// ParseObject is like ParseFields, for a caller that chooses the type of the values.
func ParseObject[V any](text []byte) (values map[string]V, err error) {
	if err := textfile.Check(text); err != nil {
		return nil, BadRequest("%v", err)
	}
	d := json.NewDecoder(bytes.NewReader(text))
	d.UseNumber()
	err = d.Decode(&values)
	// The decoder's own message is left out, because it may quote a part of a password.
	if syntax, ok := errors.AsType[*json.SyntaxError](err); ok {
		return nil, refuseSyntax(text, max(int(syntax.Offset)-1, 0))
	}
	if err != nil {
		return nil, BadRequest("the body must be one complete JSON object")
	}
	if rest := text[d.InputOffset():]; len(bytes.TrimSpace(rest)) > 0 {
		return nil, refuseSyntax(text, len(text)-len(bytes.TrimLeft(rest, jsonSpace)))
	}
	return values, nil
}

// Fields reads a JSON object and keeps the first error. A null counts as an absent field.
type Fields struct {
	Values object
	Err    error
}

func (f *Fields) Refuse(name, why string) {
	if f.Err == nil {
		f.Err = BadRequest("'%s' %s", name, why)
	}
}

func (f *Fields) Has(name string) bool { return f.Values[name] != nil }

// Text returns a string field, or "" if it is absent. A number is returned as its digits.
func (f *Fields) Text(name string) string {
	switch v := f.Values[name].(type) {
	case string:
		return v
	case json.Number:
		return string(v)
	case nil:
	default:
		f.Refuse(name, "must be a string")
	}
	return ""
}

func (f *Fields) Required(name string) string {
	if !f.Has(name) {
		f.Refuse(name, "is missing")
	}
	return f.Text(name)
}

// Flag returns a boolean field. It also accepts rabbitmqadmin's strings "true" and "false".
func (f *Fields) Flag(name string, absent bool) bool {
	switch f.Values[name] {
	case nil:
		return absent
	case true, "true":
		return true
	case false, "false":
	default:
		f.Refuse(name, "must be true or false")
	}
	return false
}

// Number returns a numeric field. It also accepts a number in a string.
func (f *Fields) Number(name string, least, most, absent int64) int64 {
	if !f.Has(name) {
		return absent
	}
	n, err := strconv.ParseInt(f.Text(name), 10, 64)
	if err != nil || n < least || n > most {
		f.Refuse(name, "must be an integer from "+strconv.FormatInt(least, 10)+" to "+strconv.FormatInt(most, 10))
		return absent
	}
	return n
}

// Words returns a list of strings, which may also be given as one comma-separated string.
func (f *Fields) Words(name string) (words []string) {
	values, isList := f.Values[name].([]any)
	if !isList {
		for word := range strings.SplitSeq(f.Text(name), ",") {
			values = append(values, word)
		}
	}
	for _, v := range values {
		word, ok := v.(string)
		word = strings.TrimSpace(word)
		if !ok {
			f.Refuse(name, "must be a list of strings")
		} else if word != "" {
			words = append(words, word)
		}
	}
	return words
}

// Object returns a nested object. RabbitMQ writes an empty one as [].
func (f *Fields) Object(name string) object {
	o, ok := f.Values[name].(object)
	if l, isList := f.Values[name].([]any); !ok && f.Has(name) && (!isList || len(l) > 0) {
		f.Refuse(name, "must be an object")
	}
	return o
}

func (f *Fields) Table(name string) message.Table {
	var b message.TableBuilder
	addFields(&b, f.Object(name))
	t, err := b.Table()
	if err != nil {
		f.Refuse(name, "is not a valid field table: "+err.Error())
	}
	return t
}

func addFields(b *message.TableBuilder, o object) {
	for _, name := range slices.Sorted(maps.Keys(o)) {
		addValue(b, name, o[name])
	}
}

func addValue(b *message.TableBuilder, name string, value any) {
	switch v := value.(type) {
	case nil:
		b.Void(name)
	case bool:
		b.Bool(name, v)
	case string:
		b.Text(name, v)
	case json.Number:
		addNumber(b, name, v)
	case object:
		b.OpenTable(name)
		addFields(b, v)
		b.Close()
	case []any:
		b.OpenArray(name)
		for _, element := range v {
			addValue(b, "", element)
		}
		b.Close()
	}
}

// addNumber adds a number to the table. A whole number becomes an integer, even if it is written as
// 6e4 or 60000.0.
func addNumber(b *message.TableBuilder, name string, v json.Number) {
	const exactMax = 1 << 53
	if n, err := v.Int64(); err == nil {
		b.Int64(name, n)
	} else if x, _ := v.Float64(); x == math.Trunc(x) && math.Abs(x) <= exactMax {
		b.Int64(name, int64(x))
	} else {
		b.Double(name, x)
	}
}

func DescribeTable(t message.Table) object {
	o := object{}
	for name, value := range t.Describe() {
		o[name] = value
	}
	return o
}

// Decode reads a field into a value of package access.
func (f *Fields) Decode(name string, into any) {
	text, err := json.Marshal(f.Values[name])
	if !f.Has(name) || err != nil || json.Unmarshal(text, into) != nil {
		f.Refuse(name, "is missing, or is not in the export format")
	}
}

// DecodeAll is like Decode, for the whole object.
func (f *Fields) DecodeAll(into any) {
	text, _ := json.Marshal(f.Values) // the values were decoded from JSON
	if wrong, is := errors.AsType[*json.UnmarshalTypeError](json.Unmarshal(text, into)); is {
		f.Refuse(wrong.Field, "is not in the export format")
	}
}
