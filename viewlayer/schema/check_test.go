package schema

import (
	"encoding/binary"
	"fmt"
	"strings"
	"testing"

	lib "github.com/santhosh-tekuri/jsonschema/v6"
	"github.com/twmb/avro"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protodesc"
	"google.golang.org/protobuf/types/descriptorpb"
	"google.golang.org/protobuf/types/dynamicpb"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

func prefixed(id int, payload string) []byte { return []byte("\x00" + number(id) + payload) }

func (f *fixture) wantVerdict(rule topic.SchemaRule, c topic.Contents, want string) {
	f.t.Helper()
	_, err := f.r.Check("/", &rule)(c, true)
	if (err == nil) != (want == "") || err != nil && !strings.Contains(err.Error(), want) {
		f.t.Errorf("%q under %+v: got %v, want %q", c, rule, err, want)
	}
}

func TestRecordsNameTheirVersion(t *testing.T) {
	f := newFixture(t)
	id, payload := topic.SchemaRule{Subject: "s"}, topic.SchemaRule{Subject: "s", Payloads: true}
	f.wantVerdict(payload, topic.Contents{Value: []byte("\x02")}, "the subject s has no schema")
	f.setLevel("", None)
	old, other := f.add("s", Schema{Text: `"boolean"`}), f.add("other", Schema{Text: `"int"`})
	newest := f.add("s", Schema{Text: `{"type":"fixed","name":"F","size":6}`})
	for _, c := range []struct {
		rule topic.SchemaRule
		topic.Contents
		want string
	}{
		{id, topic.Contents{}, ""},
		{id, topic.Contents{Value: prefixed(old.ID, "anything")}, ""},
		{id, topic.Contents{Value: prefixed(other.ID, "\x02")}, "the schema id 2 is not a version of s"},
		{id, topic.Contents{Value: []byte("abcdef")}, "has no schema ID"},
		{id, topic.Contents{Value: []byte("abcdef"), ValueID: prefixed(newest.ID, "")}, ""},
		{topic.SchemaRule{Subject: "s", Stamps: true}, topic.Contents{Value: []byte("abcdef")}, ""},
		{payload, topic.Contents{Value: prefixed(old.ID, "\x01")}, ""},
		{payload, topic.Contents{Value: prefixed(old.ID, "\x01\x01")}, "(version 1 of s)"},
		{payload, topic.Contents{Value: []byte("abcdef")}, ""},
		{payload, topic.Contents{Value: []byte("\x00bcdef")}, ""}, // bare, though it begins as a prefix does
		{payload, topic.Contents{Value: []byte("abc")}, "(version 2 of s)"},
		{payload, topic.Contents{Value: []byte("abcdef"), ValueID: []byte{}}, "malformed"},
		{topic.SchemaRule{KeySubject: "other"}, topic.Contents{Key: prefixed(other.ID, ""), Value: []byte("x")}, ""},
		{topic.SchemaRule{KeySubject: "other"}, topic.Contents{Key: []byte("plain")}, "the key: "},
	} {
		f.wantVerdict(c.rule, c.Contents, c.want)
	}
	_, err := f.DeleteVersion(t.Context(), "s", old.Number, false)
	f.must(err)
	f.wantVerdict(id, topic.Contents{Value: prefixed(old.ID, "\x01")}, "is not a version of s")
}

func TestBareBodiesKeepTheirPinnedVersion(t *testing.T) {
	f := newFixture(t)
	field := func(name string) string { return `{"name":"` + name + `","type":"int","default":0}` }
	first := f.add("s", avroRecord(field("humidity")))
	f.add("s", avroRecord(field("pressure")))
	newest := f.add("s", avroRecord(field("pressure")+","+field("wind")))
	latest, body := topic.SchemaRule{Subject: "s", Payloads: true, Stamps: true}, []byte("\x02")
	pinned := latest
	pinned.Version = first.Number
	f.wantVerdict(latest, topic.Contents{Value: body}, "field wind")
	f.wantVerdict(pinned, topic.Contents{Value: prefixed(newest.ID, "\x02\x02")}, "")
	stamp, err := f.r.Check("/", &pinned)(topic.Contents{Value: body}, true)
	f.must(err)
	for _, header := range [][]byte{nil, stamp} {
		if d := f.DecodeBy(t.Context(), body, header, &pinned, func(string) bool { return true }); d == nil || string(d.JSON) != `{"humidity":1}` {
			t.Errorf("with the header %q the body is %+v", header, d)
		}
	}
	_, err = f.DeleteVersion(t.Context(), "s", first.Number, false)
	f.must(err)
	f.wantVerdict(pinned, topic.Contents{Value: body}, "has no version 1, which schema.version requires")
	f.wantVerdict(pinned, topic.Contents{Value: prefixed(newest.ID, "\x02\x02")}, "")
}

func TestATopicMayIgnoreFormats(t *testing.T) {
	f := newFixture(t)
	f.add("day", Schema{Type: JSON, Text: `{"type":"string","format":"date"}`})
	f.add("s", Schema{Type: JSON, Text: `{"items":[{"$ref":"day"},{"format":"ipv4"}]}`, References: []Reference{{"day", "day", 1}}})
	strict, lax := topic.SchemaRule{Subject: "s", Payloads: true}, topic.SchemaRule{Subject: "s", Payloads: true, IgnoresFormats: true}
	for range 2 { // both share the cache
		f.wantVerdict(strict, topic.Contents{Value: []byte(`["today"]`)}, "date")
		f.wantVerdict(lax, topic.Contents{Value: []byte(`["today","here"]`)}, "")
		f.wantVerdict(lax, topic.Contents{Value: []byte(`[1]`)}, "want string")
	}
}

func TestProtobufRecordsNameTheirMessage(t *testing.T) {
	f := newFixture(t)
	x := f.add("s", Schema{Type: Protobuf, Text: `syntax = "proto3"; message A { int32 a = 1; } message B { string b = 1; }`})
	rule := topic.SchemaRule{Subject: "s", Payloads: true, Stamps: true}
	for payload, want := range map[string]string{
		"\x00\x08\x01": "", "\x02\x02\x0a\x01b": "", "\x02\x02\x08\x01": "field b: ", "\x02\x04": "no message with the index 2", "": "indexes", "\x01": "indexes",
	} {
		f.wantVerdict(rule, topic.Contents{Value: prefixed(x.ID, payload)}, want)
	}
	stamp, err := f.r.Check("/", &rule)(topic.Contents{Value: []byte("\x08\x01")}, true)
	if f.must(err); stamp == nil {
		t.Fatal("a bare payload has got no stamp")
	}
	f.wantVerdict(rule, topic.Contents{Value: []byte("\x08\x01"), ValueID: stamp}, "")
}

// sample is a record of 1 KiB with ten texts and ten numbers.
type sample struct {
	schema  Schema
	payload []byte
}

func samples() (avroSample, jsonSample, protoSample sample) {
	var avroFields, properties, protoFields, members []string
	text := strings.Repeat("x", 96)
	for i := range 10 {
		avroFields = append(avroFields, fmt.Sprintf(`{"name":"s%d","type":"string"},{"name":"n%[1]d","type":"long"}`, i))
		avroSample.payload = binary.AppendVarint(append(binary.AppendVarint(avroSample.payload, 96), text...), 1234567890)
		properties = append(properties, fmt.Sprintf(`"s%d":{"type":"string"},"n%[1]d":{"type":"integer"}`, i))
		members = append(members, fmt.Sprintf(`"s%d":%q,"n%[1]d":1234567890`, i, text[:79]))
		protoFields = append(protoFields, fmt.Sprintf(`string s%d = %d; int64 n%[1]d = %[3]d;`, i, 2*i+1, 2*i+2))
		b := protowire.AppendString(protowire.AppendTag(protoSample.payload, protowire.Number(2*i+1), protowire.BytesType), text)
		protoSample.payload = protowire.AppendVarint(protowire.AppendTag(b, protowire.Number(2*i+2), protowire.VarintType), 1234567890)
	}
	avroSample.schema = avroRecord(strings.Join(avroFields, ","))
	jsonSample.schema = Schema{Type: JSON, Text: `{"type":"object","additionalProperties":false,"properties":{` + strings.Join(properties, ",") + `}}`}
	jsonSample.payload = []byte("{" + strings.Join(members, ",") + "}")
	protoSample.schema = Schema{Type: Protobuf, Text: `syntax = "proto3"; message M {` + strings.Join(protoFields, " ") + `}`}
	return avroSample, jsonSample, protoSample
}

// BenchmarkCheck runs each check beside the library's own decoding of the same payload.
func BenchmarkCheck(b *testing.B) {
	f := open(b, logstore.Options{})
	avroSample, jsonSample, protoSample := samples()
	run := func(name string, once func() error) {
		b.Run(name, func(b *testing.B) {
			for b.Loop() {
				if err := once(); err != nil {
					b.Fatal(err)
				}
			}
			b.ReportMetric(float64(b.N)/b.Elapsed().Seconds(), "records/s")
		})
	}
	checks := func(name string, s sample, indexes string) *Schema {
		x := f.add(name, s.schema)
		record := topic.Contents{Value: prefixed(x.ID, indexes+string(s.payload))}
		for i, mode := range []string{"id", "payload"} {
			check := f.r.Check("/", &topic.SchemaRule{Subject: name, Payloads: i == 1})
			run(name+"/"+mode, func() error { _, err := check(record, false); return err })
		}
		stored, err := f.Schema(x.ID)
		f.must(err)
		return stored
	}

	parsed := avro.MustParse(checks("avro", avroSample, "").Text)
	run("avro/library", func() error { _, err := parsed.Decode(avroSample.payload, new(any)); return err })

	document, err := lib.UnmarshalJSON(strings.NewReader(checks("json", jsonSample, "").Text))
	compiler := lib.NewCompiler()
	f.must(err)
	f.must(compiler.AddResource("schema://sample", document))
	compiled := compiler.MustCompile("schema://sample")
	run("json/library", func() error {
		value, _ := lib.UnmarshalJSON(strings.NewReader(string(jsonSample.payload)))
		return compiled.Validate(value)
	})

	own, err := f.parse(b.Context(), checks("protobuf", protoSample, "\x00"))
	f.must(err)
	descriptor := &descriptorpb.FileDescriptorProto{}
	f.must(proto.Unmarshal([]byte(own.Identity()), descriptor))
	file, err := protodesc.NewFile(descriptor, nil)
	f.must(err)
	run("protobuf/library", func() error {
		return proto.Unmarshal(protoSample.payload, dynamicpb.NewMessage(file.Messages().Get(0)))
	})
}
