package format_test

import (
	"bytes"
	"encoding/base64"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/descriptorpb"

	"github.com/polylog-broker/polylog/viewlayer/internal/format"
	"github.com/polylog-broker/polylog/viewlayer/internal/format/avro"
	"github.com/polylog-broker/polylog/viewlayer/internal/format/jsonschema"
	"github.com/polylog-broker/polylog/viewlayer/internal/format/protobuf"
)

type parser func(string, []format.Source) (format.Schema, error)

func parseJSON(text string, sources []format.Source) (format.Schema, error) {
	return jsonschema.Parser{Now: time.Now, Bulky: make(chan struct{}, 1)}.Parse(text, sources)
}

func mustParse(t testing.TB, parse parser, text string) format.Schema {
	t.Helper()
	s, err := parse(text, nil)
	if err != nil {
		t.Fatal(err)
	}
	return s
}

// wantError checks that an error has a text, or is nil if the text is empty.
func wantError(t *testing.T, what string, err error, text string) {
	t.Helper()
	if (err == nil) != (text == "") || err != nil && !strings.Contains(err.Error(), text) {
		t.Errorf("%.80q: got %v, want %q", what, err, text)
	}
}

const (
	orderAvro = `{"type":"record","name":"Order","fields":[{"name":"id","type":"int"},{"name":"paid","type":"boolean"},
		{"name":"items","type":{"type":"array","items":{"type":"record","name":"Item","fields":[
			{"name":"name","type":["null","string"]},{"name":"size","type":{"type":"enum","name":"Size","symbols":["S","L"]}}]}}}]}`
	orderJSON = `{"type":"object","required":["id"],"additionalProperties":false,"properties":{"id":{"type":"integer","minimum":1},
		"code":{"pattern":"^(?!x)\\u0061+$"},"items":{"items":{"properties":{"name":{"type":"string"}}}}}}`
	orderProto = `syntax = "proto2"; message Order { required int32 id = 1; repeated Item items = 2; repeated fixed32 marks = 3;
		message Item { optional string name = 1; optional Item part = 2; } }`
)

func TestCheckNamesTheField(t *testing.T) {
	t.Parallel()
	for s, payloads := range map[format.Schema]map[string]string{
		mustParse(t, avro.Parse, orderAvro): {
			"\x02\x01\x02\x02\x02a\x02\x00":         "",
			"\x02\x01\x01\x08\x02\x02a\x02\x00":     "",
			"\x02\x01\x01\x06\x02\x02a\x02\x00":     "field items: a block announces",
			"\x02\x02\x00":                          "field paid: 2 is not a boolean",
			"\xfe\xff\xff\xff\x7f\x01\x00":          "field id: 17179869183 is too large",
			"\x02\x01\x02\x04":                      "field items[0].name: the union has no branch 2",
			"\x02\x01\x02\x02\x02\xff\x02\x00":      "field items[0].name: the string is not in UTF-8",
			"\x02\x01\x04\x00\x00\x00\x04\x00":      "field items[1].size: the enum has no symbol 2",
			"\x02\x01\x02\x02\xfe\xff\xff\xff\x0fa": "bytes are left",
			"\x02\x01\x00\x00":                      "1 bytes after the end",
			"":                                      "field id: the payload ends too early",
		},
		mustParse(t, parseJSON, orderJSON): {
			`{"id":1.0,"code":"aa"}`:           "",
			`{"id":0}`:                         "field id: minimum",
			`{}`:                               "field id: is required",
			`{"id":1,"more":1}`:                "field more: is not in the schema",
			`{"id":1,"code":"b"}`:              "field code: 'b' does not match",
			`{"id":1,"items":[{},{"name":2}]}`: "field items[1].name: got number, want string",
			`{"id":1} {}`:                      "is not JSON",
			"{\"id\":1,\"code\":\"\xff\"}":     "is not in UTF-8",
			``:                                 "is not JSON",
		},
		mustParse(t, protobuf.Parse, orderProto): {
			"\x08\x01\x12\x03\x0a\x01a\x1a\x04abcd\x1dabcd": "",
			"\x08\x01\x48\x01\x53\x08\x01\x54":              "", // unknown fields
			"":                                              "field id: is required",
			"\x0a\x01a":                                     "field id: has the wire type 2",
			"\x08\x01\x12\x03\x0a\x01\xff":                  "field items.name: the string is not in UTF-8",
			"\x08\x01\x12\x09a":                             "field items: is cut off",
			"\x08\x01\x1a\x03abc":                           "field marks: is cut off",
			`{"id": 1}`:                                     "is not Protobuf",
		},
	} {
		for payload, want := range payloads {
			wantError(t, payload, s.Check([]byte(payload), nil), want)
		}
	}
}

func TestPayloadsAreShownAsJSON(t *testing.T) {
	t.Parallel()
	proto := mustParse(t, protobuf.Parse, orderProto)
	for _, c := range []struct {
		s       format.Schema
		message []int
		payload string
		want    string
	}{
		{mustParse(t, avro.Parse, orderAvro), nil, "\x02\x01\x02\x02\x02a\x02\x00", `{"id":1,"paid":true,"items":[{"name":"a","size":"L"}]}`},
		{mustParse(t, avro.Parse, `{"type":"map","values":["null","float","bytes",{"type":"long","logicalType":"timestamp-millis"},
			{"type":"fixed","name":"D","size":2,"logicalType":"decimal","precision":4,"scale":2}]}`), nil,
			"\x0a\x02a\x00\x02b\x02\xcd\xcc\xcc\x3d\x02c\x04\x02\xff\x02d\x06\x02\x02e\x08\xfb\x2e\x00",
			`{"a":null,"b":0.1,"c":"/w==","d":"1970-01-01T00:00:00.001Z","e":-12.34}`},
		{proto, nil, "\x08\x01\x12\x03\x0a\x01a", `{"id":1,"items":[{"name":"a"}]}`},
		{proto, []int{0, 0}, "\x0a\x01a", `{"name":"a"}`},
	} {
		shown, err := c.s.JSON([]byte(c.payload), c.message)
		var compact bytes.Buffer
		if err != nil || json.Compact(&compact, shown) != nil || compact.String() != c.want {
			t.Errorf("got %s, %v, want %s", shown, err, c.want)
		}
	}
	wantError(t, "index", proto.Check(nil, []int{0, 1}), "no message with the index 1")
}

func TestDescriptorOfGeneratedCodeEqualsItsText(t *testing.T) {
	t.Parallel()
	text := mustParse(t, protobuf.Parse, `syntax = "proto3"; message M { int32 order_id = 1; map<string, M> by_name = 2; optional bool x = 3; }`)
	descriptor := &descriptorpb.FileDescriptorProto{}
	if err := proto.Unmarshal([]byte(text.Identity()), descriptor); err != nil {
		t.Fatal(err)
	}
	for _, f := range slices.Concat(descriptor.MessageType[0].Field, descriptor.MessageType[0].NestedType[0].Field) {
		f.JsonName = nil
	}
	raw, _ := proto.Marshal(descriptor)
	if got := mustParse(t, protobuf.Parse, base64.StdEncoding.EncodeToString(raw)); got.Identity() != text.Identity() {
		t.Errorf("the descriptor has become %s", got.Text())
	}
}

func TestDescriptorKeepsNamesThatAreShadowed(t *testing.T) {
	t.Parallel()
	for _, text := range []string{
		`syntax = "proto3"; package io.confluent.developer; import "confluent/meta.proto";
		message User { string email = 1 [(.confluent.field_meta) = {tags: "[.PII"}]; }`,
		`syntax = "proto3"; package com.google.shop; import "google/protobuf/timestamp.proto";
		message Order { .google.protobuf.Timestamp at = 1; }`,
		`syntax = "proto3"; package shop; message Item { int32 a = 1; }
		message Order { message Item { string b = 1; } .shop.Item outer = 1; Item inner = 2; }`,
		`syntax = "proto2"; package com.google.com; import "google/protobuf/descriptor.proto";
		message Rule { extensions 1 to 9; } extend Rule { optional int32 low = 1; optional int32 high = 2; }
		extend .google.protobuf.FieldOptions { optional Rule rule = 5000; }
		message M { optional int32 a = 1 [(rule) = {[low]: 1 [high]: 2}]; }`,
	} {
		want := mustParse(t, protobuf.Parse, text)
		if got := mustParse(t, protobuf.Parse, protobuf.Serialized(want)); got.Identity() != want.Identity() {
			t.Errorf("the descriptor of\n%s\nhas become\n%s", text, got.Text())
		}
	}
}

func nested(open, middle, end string, n int) string {
	return strings.Repeat(open, n) + middle + strings.Repeat(end, n)
}

// numbered joins a text for each number below n. The text has the number as %[1]d, and the next as
// %[2]d.
func numbered(text, separator string, n int) string {
	parts := make([]string, n)
	for i := range parts {
		parts[i] = fmt.Sprintf(text+"%.0[3]s", i, i+1, "")
	}
	return strings.Join(parts, separator)
}

func TestExcessiveSchemasAreRefused(t *testing.T) {
	t.Parallel()
	const proto3 = `syntax = "proto3"; `
	for _, c := range []struct {
		parse      parser
		text, want string
	}{
		{avro.Parse, nested(`{"type":"array","items":`, `"int"`, `}`, 5000), "nested more than"},
		{avro.Parse, `"` + strings.Repeat("a", format.TextMax) + `"`, "at most"},
		{avro.Parse, `{"type":"fixed","name":"F","size":1,"namespace":"` + strings.Repeat("a", 5000) + `"}`, "namespace has more"},
		{parseJSON, nested(`{"not":`, `{}`, `}`, 5000), "nested more than"},
		{parseJSON, `{"anyOf":[` + numbered(`{}`, ",", 9000) + `]}`, "more than 4096 objects"},
		{parseJSON, `{"properties":{"` + strings.Repeat("a", 9000) + `":{"anyOf":[` + numbered(`{}`, ",", 900) + `]}}}`, "names are too long"},
		{parseJSON, `{"maximum":1e999999999}`, "exponent"},
		{parseJSON, `{"pattern":"` + strings.Repeat("a", 5000) + `"}`, "pattern"},
		{protobuf.Parse, proto3 + nested(`message M {`, ``, `}`, 500), "nested too deeply"},
		{protobuf.Parse, proto3 + `option (a) = ` + nested(`{a`, `:1`, `}`, 5000) + `;`, "nested too deeply"},
		{protobuf.Parse, proto3 + `package ` + strings.Repeat("a.", 5000) + `a;`, "name of more than"},
	} {
		_, err := c.parse(c.text, nil)
		wantError(t, c.text, err, c.want)
	}
	_, err := protobuf.Parse(proto3+`import "a";`, []format.Source{{Name: "a", Text: proto3 + `import "a";`}})
	wantError(t, "a cycle of imports", err, "cycle")
}

func TestExcessivePayloadsAreRefused(t *testing.T) {
	t.Parallel()
	var deepProto []byte
	for range 200 {
		deepProto = protowire.AppendBytes([]byte{0x12}, deepProto)
	}
	doublingAvro := `[` + `{"type":"record","name":"R0","fields":[]},` +
		numbered(`{"type":"record","name":"R%[2]d","fields":[{"name":"a","type":"R%[1]d"},{"name":"b","type":"R%[1]d"}]}`, ",", 40) + `]`
	doublingJSON := `{"$ref":"#/definitions/0","definitions":{"40":{},` +
		numbered(`"%[1]d":{"allOf":[{"$ref":"#/definitions/%[2]d"},{"$ref":"#/definitions/%[2]d"}]}`, ",", 40) + `}}`
	for _, c := range []struct {
		parse               parser
		text, payload, want string
	}{
		{avro.Parse, `{"type":"array","items":"null"}`, string(binary.AppendVarint(nil, 1<<60)), "too many values"},
		{avro.Parse, doublingAvro, "\x50", "too many values"},
		{avro.Parse, `{"type":"record","name":"L","fields":[{"name":"next","type":["null","L"]}]}`, strings.Repeat("\x02", 5000), "nested more than"},
		{protobuf.Parse, orderProto, string(deepProto), "nested more than"},
		{protobuf.Parse, orderProto, strings.Repeat("\x53", 5000), "nested more than"},
		{parseJSON, `{}`, nested("[", "", "]", 5000), "nested more than"},
		{parseJSON, `{}`, "[" + strings.Repeat("0,", format.ValuesMax) + "0]", "more than 200000 values"},
		{parseJSON, `{"minimum":0}`, "1e999999999", "exponent"},
		{parseJSON, `{"$ref":"#"}`, "1", "cannot be checked"},
		{parseJSON, doublingJSON, "1", "cannot be checked"},
		{parseJSON, `{"anyOf":[{"items":{"$ref":"#"}},{"items":{"$ref":"#"}}]}`, nested("[", "", "]", 60), "too long"},
		{parseJSON, `{"pattern":"^(?=a)(a+)+$"}`, `"` + strings.Repeat("a", 60) + `!"`, "too long to match"},
		{parseJSON, `{"items":{"type":"string"}}`, "[" + strings.Repeat("0,", 60_000) + "0]", "does not fit"},
		{parseJSON, `{"items":{"type":"string"}}`, "[" + strings.Repeat(`"",`, 60_000) + `""]`, ""},
	} {
		wantError(t, c.text, mustParse(t, c.parse, c.text).Check([]byte(c.payload), nil), c.want)
	}
}

func TestNoReferenceReadsAFile(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	for name, text := range map[string]string{"a.json": `{"type":"string"}`, "a.proto": `syntax = "proto3"; message A {}`} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	for _, text := range []string{`{"$ref":"file://%s/a.json"}`, `{"$ref":"%s/a.json"}`, `{"$id":"file://%s/","$ref":"a.json","$schema":"https://json-schema.org/draft/2020-12/schema"}`} {
		_, err := parseJSON(fmt.Sprintf(text, dir), nil)
		wantError(t, text, err, "not among the schema's references")
	}
	dialect := mustParse(t, parseJSON, `{"$schema":"file://`+dir+`/a.json"}`) // the file would refuse an object
	wantError(t, "$schema", dialect.Flaw().Reason, "not among the schema's references")
	_, err := protobuf.Parse(`syntax = "proto3"; import "`+dir+`/a.proto";`, nil)
	wantError(t, "import", err, "not among the schema's references")
}

func FuzzDecodeJSON(f *testing.F) {
	f.Add([]byte(` {"a\"\u00e9": [1, -2.5e+3, true, false, null, "", {}], "b": "\\"} `))
	f.Fuzz(func(t *testing.T, text []byte) {
		got, _, wrong := format.DecodeJSON(text)
		var want any
		d := json.NewDecoder(bytes.NewReader(text))
		if d.UseNumber(); wrong == nil && (d.Decode(&want) != nil || !reflect.DeepEqual(got, want)) {
			t.Errorf("got %#v, want %#v", got, want)
		}
	})
}
