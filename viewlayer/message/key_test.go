package message_test

import (
	"bytes"
	"encoding/json"
	"strings"
	"testing"

	"github.com/polylog-broker/polylog/viewlayer/message"
	"github.com/polylog-broker/polylog/viewlayer/message/mappingcases"
)

func keyFrom(t *testing.T, c *message.Converter, source string, p *message.Published) string {
	t.Helper()
	key, err := c.KeyFrom(source, p)
	if err != nil {
		t.Fatal(err)
	}
	if key == nil {
		return "no key"
	}
	return string(key)
}

func TestKeyFromProperties(t *testing.T) {
	t.Parallel()
	var c message.Converter
	full := published(t, mappingcases.AMQP{Properties: message.Properties{
		Flags:     message.FlagHeaders | message.FlagMessageID | message.FlagCorrelationID | message.FlagAppID,
		MessageID: []byte("m"), AppID: []byte("g"), CorrelationID: []byte("c"),
		Headers: mappingcases.Table(f("a:b", "text"), f("n", int32(42)), f("void", nil), f("empty", "")),
	}})
	for source, want := range map[string]string{
		"message-id": "m", "correlation-id": "c", "group-id": "g", "none": "no key",
		"header:a:b": "text", "header:n": "42", "header:empty": "", "header:void": "no key", "header:N": "no key",
	} {
		if got := keyFrom(t, &c, source, full); got != want {
			t.Errorf("%s gives %q, want %q", source, got, want)
		}
		if got := keyFrom(t, &c, source, plain()); got != "no key" {
			t.Errorf("%s gives %q for a message without that part", source, got)
		}
	}
}

var jsonKeys = map[string]string{
	`{"order":{"id":"a-1"}}`: "a-1",
	"\ufeff \r\n{ \"x\" : [ \"}\\\"\" , {\"order\":1} ] ,\t\"order\" : { \"id\" : 4.50 } }\n": "4.50",
	`{"\u006frder":{"id":"gr\u00fcn\\"}}`:                                                     `grün\`,
	`{"order":{"id":1},"order":{"id":2}}`:                                                     "2",
	`{"order":{"id":""}}`:                                                                     "",
	`{"order":{"id":false}}`:                                                                  "false",
	`{"order":{"id":{ "a": [1, "b c"] }}}`:                                                    `{"a":[1,"b c"]}`,
	`{"order":{"id":null}}`:                                                                   "no key",
	`{"order":{}}`:                                                                            "no key",
	`{"order":"id"}`:                                                                          "no key",
	`{"order.id":1}`:                                                                          "no key",
	`[{"order":{"id":1}}]`:                                                                    "no key",
	`{"order":{"id":1}`:                                                                       "no key",
	`{"order":{"id":1}} x`:                                                                    "no key",
	"":                                                                                        "no key",
	"\x1f\x8b\x08":                                                                            "no key",
}

func TestKeyFromJSON(t *testing.T) {
	t.Parallel()
	var c message.Converter
	for body, want := range jsonKeys {
		if got := keyFrom(t, &c, "json:order.id", &message.Published{Body: []byte(body)}); got != want {
			t.Errorf("%q gives %q, want %q", body, got, want)
		}
	}
	deep := &message.Published{Body: []byte(strings.Repeat(`{"order":`, 1<<20))}
	if got := keyFrom(t, &c, "json:order", deep); got != "no key" {
		t.Errorf("a body that is nested without end gives %.20q", got)
	}
}

// FuzzKeyFromJSON compares the walk through a body with the standard decoder.
func FuzzKeyFromJSON(f *testing.F) {
	for body := range jsonKeys {
		f.Add([]byte(body))
	}
	f.Fuzz(func(t *testing.T, body []byte) {
		key, _ := new(message.Converter).KeyFrom("json:order", &message.Published{Body: body})
		var members map[string]json.RawMessage
		_ = json.Unmarshal(bytes.TrimPrefix(body, []byte("\ufeff")), &members)
		if value := members["order"]; (key != nil) != (value != nil && string(value) != "null") {
			t.Errorf("the key is %q, and the member is %q", key, value)
		}
	})
}
