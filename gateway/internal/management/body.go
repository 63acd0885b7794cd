package management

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

	"github.com/polylog-broker/polylog/gateway/internal/httpcall"
	"github.com/polylog-broker/polylog/gateway/internal/textfile"
	"github.com/polylog-broker/polylog/viewlayer/message"
)

// bodyMax bounds the body of a route that states no limit of its own.
const bodyMax = 1 << 20

func tooLarge(limit int64) error {
	return httpcall.Refuse(http.StatusRequestEntityTooLarge, "the body has more than %d MiB", limit>>20)
}

// readBody reads the whole body before the route runs, so that no route can overlook a dry run in
// it. The body counts in the memory budget until release is called.
func (c *call) readBody(w http.ResponseWriter) (release func(), err error) {
	release, limit := func() {}, cmp.Or(c.route.bodyMax, bodyMax)
	if c.request.ContentLength > limit {
		return release, tooLarge(limit)
	}
	if c.request.ContentLength == 0 || c.route.method == get {
		return release, nil
	}
	c.request.Body = http.MaxBytesReader(w, c.request.Body, limit)
	if release, err = c.holdBody(w, limit); err != nil {
		return release, err
	}
	var all bytes.Buffer
	if c.held.isReserved { // the budget has granted its length
		all.Grow(int(max(c.request.ContentLength, 0)) + bytes.MinRead)
	}
	if _, err := all.ReadFrom(c.request.Body); errors.As(err, new(*http.MaxBytesError)) {
		return release, tooLarge(limit)
	} else if err != nil {
		return release, badRequest("reading the body: %v", err)
	}
	c.body = all.Bytes()
	return release, nil
}

// fields returns the request's JSON object, whatever its content type. An empty body has no fields.
func (c *call) fields() (*fields, error) { return c.decodeFields(c.body) }

// decodeFields decodes the body or a part of it.
func (c *call) decodeFields(text []byte) (*fields, error) {
	if err := c.holdDecoded(text); err != nil || len(text) == 0 {
		return &fields{}, err
	}
	f, err := parseFields(text)
	if err == nil { // the parameters have noted a dry run
		maps.DeleteFunc(f.values, func(name string, _ any) bool { return httpcall.NamesDryRun(name) })
	}
	return f, err
}

func parseFields(text []byte) (*fields, error) {
	text, err := textfile.Decode(text)
	if err != nil {
		return nil, badRequest("%v", err)
	}
	f := &fields{}
	d := json.NewDecoder(bytes.NewReader(text))
	d.UseNumber()
	err = d.Decode(&f.values)
	// The decoder's own message is left out, because it may quote a part of a password.
	if syntax, ok := errors.AsType[*json.SyntaxError](err); ok {
		before := text[:syntax.Offset]
		return nil, badRequest("not valid JSON at line %d, column %d",
			1+bytes.Count(before, []byte("\n")), len(before)-1-bytes.LastIndexByte(before, '\n'))
	}
	if err != nil || len(bytes.TrimSpace(text[d.InputOffset():])) > 0 {
		return nil, badRequest("the body must be one complete JSON object")
	}
	return f, nil
}

// fields reads a JSON object and keeps the first error. A null counts as an absent field.
type fields struct {
	values object
	err    error
}

func (f *fields) refuse(name, why string) {
	if f.err == nil {
		f.err = badRequest("'%s' %s", name, why)
	}
}

func (f *fields) has(name string) bool { return f.values[name] != nil }

// text returns "" for an absent field. A number counts as its digits.
func (f *fields) text(name string) string {
	switch v := f.values[name].(type) {
	case string:
		return v
	case json.Number:
		return string(v)
	case nil:
	default:
		f.refuse(name, "must be a text")
	}
	return ""
}

func (f *fields) required(name string) string {
	if !f.has(name) {
		f.refuse(name, "is missing")
	}
	return f.text(name)
}

// flag takes true and false also as texts, which rabbitmqadmin sends.
func (f *fields) flag(name string, absent bool) bool {
	switch f.values[name] {
	case nil:
		return absent
	case true, "true":
		return true
	case false, "false":
	default:
		f.refuse(name, "must be true or false")
	}
	return false
}

// number takes a number also as a text.
func (f *fields) number(name string, least, most, absent int64) int64 {
	if !f.has(name) {
		return absent
	}
	n, err := strconv.ParseInt(f.text(name), 10, 64)
	if err != nil || n < least || n > most {
		f.refuse(name, "must be an integer from "+strconv.FormatInt(least, 10)+" to "+strconv.FormatInt(most, 10))
		return absent
	}
	return n
}

// words reads a list of texts, or one text with commas between them.
func (f *fields) words(name string) (words []string) {
	values, isList := f.values[name].([]any)
	if !isList {
		for word := range strings.SplitSeq(f.text(name), ",") {
			values = append(values, word)
		}
	}
	for _, v := range values {
		word, ok := v.(string)
		if word = strings.TrimSpace(word); !ok {
			f.refuse(name, "must be a list of texts")
		} else if word != "" {
			words = append(words, word)
		}
	}
	return words
}

// object returns a nested object. RabbitMQ writes an empty one as [].
func (f *fields) object(name string) object {
	o, ok := f.values[name].(object)
	if l, isList := f.values[name].([]any); !ok && f.has(name) && (!isList || len(l) > 0) {
		f.refuse(name, "must be an object")
	}
	return o
}

// table returns an object as an AMQP field table.
func (f *fields) table(name string) message.Table {
	var b message.TableBuilder
	addFields(&b, f.object(name))
	t, err := b.Table()
	if err != nil {
		f.refuse(name, "is no field table: "+err.Error())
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

// addNumber makes an integer of a whole number, also of 6e4 or 60000.0.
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

// describeTable returns a field table as an object.
func describeTable(t message.Table) object {
	o := object{}
	for name, value := range t.Describe() {
		o[name] = value
	}
	return o
}
