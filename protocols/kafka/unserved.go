package kafka

import (
	"fmt"
	"reflect"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// A request or version that Kafka defines and that is not supported gets an error in its own
// format. A closed connection would look like a network failure, which clients retry for minutes.

// unservedBytesMax bounds a request that is decoded only to be refused. Its response has an entry
// for each of its items, and is many times as large.
const unservedBytesMax = 64 << 10

// unservedAPI returns the handler that refuses a request. It returns an error if the request's
// format is unknown or the request is too large.
func unservedAPI(key, version int16, size int) (*api, error) {
	switch req := kmsg.RequestForKey(key); {
	case req == nil:
		return nil, requestErrorf("unknown API key %d", key)
	case version < 0 || version > req.MaxVersion():
		return nil, requestErrorf("version %d of %s is not known", version, kmsg.NameForKey(key))
	case size > unservedBytesMax:
		return nil, requestErrorf("%s v%d is not supported, and the request (%d bytes) is too large for an error response", kmsg.NameForKey(key), version, size)
	}
	return &api{key, version, version, (*call).refuse, anyLogin}, nil
}

func (c *call) refuse() {
	r := refusal{codeUnsupportedVersion, fmt.Sprintf("%s v%d is not supported", kmsg.NameForKey(c.api.key), c.version)}
	c.server.complain("kafka: refused a request of %s (client id %q): %s", c.conn.remote, c.conn.clientID, r.message)
	c.respondWith(r)
}

// respondWith rejects the request and each of its items with an error.
func (c *call) respondWith(r refusal) {
	resp := c.req.ResponseKind()
	r.fill(reflect.ValueOf(resp).Elem(), reflect.ValueOf(c.req).Elem())
	c.respond(resp)
}

// refusal fills any response with one error. Many responses have an error code only for each topic,
// partition or group, so their lists must repeat the items of the request.
type refusal struct {
	code    int16
	message string
}

// fill fills the struct out with the error response for in, which is a struct or an item's name or
// number.
func (r *refusal) fill(out, in reflect.Value) {
	if d, ok := out.Addr().Interface().(interface{ Default() }); ok {
		d.Default()
	}
	named := false
	for field, value := range out.Fields() {
		switch {
		case field.Name == "ErrorCode":
			value.SetInt(int64(r.code))
		case field.Name == "ErrorMessage" && field.Type.Kind() == reflect.Pointer:
			value.Set(reflect.ValueOf(&r.message))
		case in.Kind() != reflect.Struct:
			if !named && field.Type == in.Type() {
				value.Set(in)
				named = true
			}
		case listsErrors(field.Type):
			if items := itemsFor(field.Name, in); items.IsValid() {
				value.Set(reflect.MakeSlice(field.Type, items.Len(), items.Len()))
				for i := range items.Len() {
					r.fill(value.Index(i), items.Index(i))
				}
			}
		default:
			if same := in.FieldByName(field.Name); same.IsValid() && same.Type() == field.Type && field.IsExported() && field.Name != "UnknownTags" {
				value.Set(same)
			}
		}
	}
}

// listsErrors reports whether t is a list of structs that have an error code at some depth.
func listsErrors(t reflect.Type) bool {
	if t.Kind() != reflect.Slice || t.Elem().Kind() != reflect.Struct {
		return false
	}
	for field := range t.Elem().Fields() {
		if field.Name == "ErrorCode" || listsErrors(field.Type) {
			return true
		}
	}
	return false
}

// itemsFor returns the request's list that corresponds to a list in its response. That is the list
// of the same name, or else the first one that is not empty.
func itemsFor(name string, in reflect.Value) reflect.Value {
	if same := in.FieldByName(name); same.Kind() == reflect.Slice {
		return same
	}
	for _, value := range in.Fields() {
		if value.Kind() == reflect.Slice && value.Len() > 0 && value.Type().Elem().Kind() != reflect.Uint8 {
			return value
		}
	}
	return reflect.Value{}
}
