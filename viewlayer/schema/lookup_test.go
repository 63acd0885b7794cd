package schema

import (
	"fmt"
	"strings"
	"testing"

	"github.com/polylog-broker/polylog/viewlayer/topic"
)

func TestGeneratedCodeFindsItsFile(t *testing.T) {
	f := newFixture(t)
	f.setLevel("", None)
	const city = `{"type":"record","name":"City","namespace":"geo","fields":[{"name":"name","type":"string"}]}`
	trip := func(from, to string) string {
		return `{"type":"record","name":"Trip","namespace":"geo","fields":[{"name":"from","type":` + from + `},{"name":"to","type":` + to + `}]}`
	}
	f.add("city", Schema{Text: city})
	file := Schema{Text: trip(`"geo.City"`, `"geo.City"`), References: []Reference{{"geo.City", "city", 1}}}
	want, inline := f.add("trips", file), Schema{Text: trip(city, `"City"`)}
	generated := Schema{Text: strings.Replace(inline.Text, `"string"`, `{"type":"string","avro.java.string":"String"}`, 1)}
	for _, s := range []Schema{file, inline, generated} {
		if got, err := f.Lookup(t.Context(), "trips", s, false); got != want {
			t.Errorf("%s: got %+v, %v", s.Text, got, err)
		}
	}
	if got := f.add("trips", inline); got != want {
		t.Errorf("the inline form has become %+v", got)
	}
	_, err := f.Lookup(t.Context(), "trips", Schema{Text: strings.Replace(inline.Text, `"string"`, `"bytes"`, 1)}, false)
	f.wantCode(NoSchema, err)
	if got := f.add("trips", generated); got == want {
		t.Error("a registration has dropped an attribute")
	}
	if first, second := f.add("split", inline), f.add("split", file); first == second {
		t.Error("a registration has dropped its references")
	}

	// The serializer has registered the imported file under a subject of its own choice.
	user := func(subject, part string) Schema {
		x := f.add(subject, Schema{Type: Protobuf, Text: `syntax = "proto3"; message P { ` + part + ` }`})
		return Schema{Type: Protobuf, Text: `syntax = "proto3"; import "p.proto"; message U { P p = 1; }`, References: []Reference{{"p.proto", subject, x.Number}}}
	}
	want = f.add("users", user("parts", "int32 a = 1;"))
	if got, err := f.Lookup(t.Context(), "users", user("p.proto", "int32 a = 1;"), false); got != want {
		t.Errorf("got %+v, %v", got, err)
	}
	_, err = f.Lookup(t.Context(), "users", user("p.proto", "string a = 1;"), false)
	f.wantCode(NoSchema, err)
}

func TestOnlyAnImportBringsAGraveFlaw(t *testing.T) {
	f := newFixture(t)
	s := avroRecord(`{"name":"a-b","type":"int"}`)
	if err := f.refuses(InvalidSchema, "s", s); !strings.Contains(err.Error(), "a-b") {
		t.Errorf("the refusal does not name the field: %v", err)
	}
	_, err := f.Compare(t.Context(), "s", s, 0)
	f.wantCode(InvalidSchema, err)
	imported := s
	imported.ID = 7
	_, err = f.Import(t.Context(), Version{Subject: "s", Number: 1}, imported)
	f.must(err)
	if x := f.add("s", s); x.ID != 7 {
		t.Errorf("its producer gets %+v", x)
	}
	f.wantVerdict(topic.SchemaRule{Subject: "s", Payloads: true}, topic.Contents{Value: prefixed(7, "\x02")}, "")
}

func TestAnImportKeepsASchemaThatCannotBeParsed(t *testing.T) {
	f := newFixture(t)
	good := map[Type]string{Avro: `"int"`, JSON: `{}`, Protobuf: `syntax = "proto3"; message M {}`}
	for i, c := range []struct {
		Schema
		reason string
	}{
		{Schema{Type: Protobuf, Text: "syntax = \"proto3\";\r\nenum A { NONE = 0; } enum B { NONE = 0; }"}, "already defined"},
		{Schema{Type: Protobuf, Text: `syntax = "proto3"; import "google/api/http.proto"; message M {}`}, "not among"},
		{Schema{Type: Protobuf, Text: `syntax = "proto3"; import "a.proto";`, References: []Reference{{"a.proto", "s0", 1}}}, "already defined"},
		{Schema{Type: Protobuf, Text: `edition = "2024"; message M {}`}, "edition 2024"},
		{Schema{Type: JSON, Text: `{"properties": {"a": {"required": true}}}`}, "got boolean"},
		{Schema{Type: JSON, Text: `{"$ref": "other.json"}`}, "not among"},
		{Schema{Type: Avro, Text: `["int", "int"]`}, "union"},
		{Schema{Type: Avro, Text: `{"type": "int", "doc": "` + strings.Repeat("a", TextMax) + `"}`}, "at most"},
	} {
		subject, s, imported := fmt.Sprint("s", i), c.Schema, c.Schema
		imported.ID = 100 * (i + 1)
		f.refuses(InvalidSchema, subject, s)
		for _, wantNew := range []bool{true, false} {
			if isNew, err := f.Import(t.Context(), Version{Subject: subject, Number: 1}, imported); isNew != wantNew || err != nil {
				t.Fatalf("%s: the import returns %v, %v", subject, isNew, err)
			}
		}
		stored, err := f.Schema(imported.ID)
		f.must(err)
		if why, err := f.WhyOpaque(t.Context(), s, nil); stored.Text != s.Text || !strings.Contains(why, c.reason) {
			t.Errorf("%s is stored as %.80q, because %q (%v)", subject, stored.Text, why, err)
		}
		if x := f.add(subject, s); x.ID != imported.ID {
			t.Errorf("%s: its producer gets %+v", subject, x)
		}
		record := topic.Contents{Value: prefixed(imported.ID, "\x00")}
		f.wantVerdict(topic.SchemaRule{Subject: subject}, record, "")
		f.wantVerdict(topic.SchemaRule{Subject: subject, Payloads: true}, record, "all payloads fail validation")
		f.wantVerdict(topic.SchemaRule{Subject: subject, Payloads: true}, topic.Contents{Value: []byte("{}")}, "all payloads fail validation")
		if d := f.Decode(t.Context(), record.Value, nil, subject, func(string) bool { return true }); d != nil {
			t.Errorf("%s: a record is decoded as %s", subject, d.JSON)
		}
		if _, err := f.Serialized(t.Context(), stored); s.Type == Protobuf {
			f.wantCode(InvalidSchema, err)
		}
		_, err = f.Lookup(t.Context(), subject, Schema{Type: s.Type, Text: "{"}, false)
		f.wantCode(InvalidSchema, err)
		f.refuses(Incompatible, subject, Schema{Type: s.Type, Text: good[s.Type]})
		f.setLevel(subject, None)
		f.add(subject, Schema{Type: s.Type, Text: good[s.Type]})
	}
}

func TestAReferenceDoesNotLeadPastTheLimits(t *testing.T) {
	f := newFixture(t)
	for i, fields := range []string{
		`{"name":"` + strings.Repeat("a", 10_000) + `","type":"int"}`,
		`{"name":"a","type":` + strings.Repeat(`{"type":"array","items":`, 150) + `"int"` + strings.Repeat("}", 151),
	} {
		subject, s := fmt.Sprint("s", i), avroRecord(fields)
		f.refuses(InvalidSchema, subject, s)
		s.ID = 100 * (i + 1)
		_, err := f.Import(t.Context(), Version{Subject: subject, Number: 1}, s)
		f.must(err)
		f.refuses(InvalidSchema, subject+"-user", Schema{Text: `["null","R"]`, References: []Reference{{"R", subject, 1}}})
	}
}

func TestBareAvroIsBlamedOnItsField(t *testing.T) {
	f := newFixture(t)
	f.add("s", avroRecord(`{"name":"a","type":"float"},{"name":"b","type":"double"}`))
	other, rule := f.add("other", Schema{Text: `"int"`}), topic.SchemaRule{Subject: "s", Payloads: true}
	f.wantVerdict(rule, topic.Contents{Value: []byte("\x00\x00\x80\x3f\x00\x00")}, "field b: ")
	if _, err := f.r.Check("/", &rule)(topic.Contents{Value: prefixed(other.ID, "")}, true); err == nil || !strings.HasPrefix(err.Error(), "the schema id 2") {
		t.Errorf("a known id: got %v", err)
	}
}
