package format_test

import (
	"encoding/base64"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/descriptorpb"

	"github.com/polylog-broker/polylog/viewlayer/internal/format"
	"github.com/polylog-broker/polylog/viewlayer/internal/format/avro"
	"github.com/polylog-broker/polylog/viewlayer/internal/format/protobuf"
)

// randomMessage has maps, groups, oneofs and nested messages in any order.
func randomMessage(random *rand.Rand, depth int, count *int) string {
	var b strings.Builder
	for range random.IntN(7) {
		*count++
		switch n := *count; random.IntN(6) {
		case 0:
			fmt.Fprintf(&b, "map<string, int32> m%d = %[1]d; ", n)
		case 1:
			fmt.Fprintf(&b, "optional group G%d = %[1]d { optional int32 a = 1; } ", n)
		case 2:
			fmt.Fprintf(&b, "oneof o%d { int32 a%[1]d = %[1]d; group H%[1]d = 90%[1]d {} string b%[1]d = 91%[1]d; } ", n)
		case 3:
			fmt.Fprintf(&b, "enum E%d { V%[1]d = 0; } optional E%[1]d e%[1]d = %[1]d [deprecated = true]; ", n)
		default:
			if depth < 2 {
				fmt.Fprintf(&b, "message N%d { %s} ", n, randomMessage(random, depth+1, count))
			}
		}
	}
	return b.String()
}

func changed(t *testing.T, s format.Schema, change func(*descriptorpb.FileDescriptorProto)) string {
	descriptor := &descriptorpb.FileDescriptorProto{}
	wantError(t, "the descriptor", proto.Unmarshal([]byte(s.Identity()), descriptor), "")
	change(descriptor)
	raw, _ := proto.Marshal(descriptor)
	return base64.StdEncoding.EncodeToString(raw)
}

func TestADescriptorIsKeptAsItCame(t *testing.T) {
	t.Parallel()
	random := rand.New(rand.NewPCG(1, 2))
	for range 60 {
		text := `syntax = "proto2"; package p; import "google/protobuf/any.proto"; option java_package = "q";
			message X { extensions 1 to 9; } extend X { optional group Y = 1 {} } message M { ` + randomMessage(random, 0, new(int)) + `}`
		sent := protobuf.Serialized(mustParse(t, protobuf.Parse, text))
		stored := mustParse(t, protobuf.Parse, sent).Text()
		if protobuf.Serialized(mustParse(t, protobuf.Parse, stored)) != sent {
			t.Fatalf("the descriptor of\n%s\nis stored as\n%s", text, stored)
		}
	}
	groups := mustParse(t, protobuf.Parse, `message M { optional group A = 1 {} optional group B = 2 {} }`)
	_, err := protobuf.Parse(changed(t, groups, func(d *descriptorpb.FileDescriptorProto) { slices.Reverse(d.MessageType[0].NestedType) }), nil)
	wantError(t, "an order that no file has", err, "the message B")
}

func TestLaterEditionsAreRefusedByName(t *testing.T) {
	t.Parallel()
	served := mustParse(t, protobuf.Parse, `edition = "2023"; message M { string edition = 1 [default = "2024"]; }`)
	mustParse(t, protobuf.Parse, protobuf.Serialized(served))
	for _, text := range []string{
		`edition = "2024"; import option "a.proto"; export message M {}`,
		changed(t, served, func(d *descriptorpb.FileDescriptorProto) { d.Edition = descriptorpb.Edition_EDITION_2024.Enum() }),
	} {
		_, err := protobuf.Parse(text, nil)
		wantError(t, text, err, "edition 2024 is not supported")
	}
}

func TestMeaningIgnoresSpellingAndNothingElse(t *testing.T) {
	t.Parallel()
	const same, generated, other = "the same", "generated from it", "another"
	record := func(fields string) string {
		return `{"type":"record","name":"R","namespace":"n","fields":[` + fields + `]}`
	}
	field := func(rest string) string { return record(`{"name":"a","type":` + rest + `}`) }
	const (
		part   = `{"type":"enum","name":"E","symbols":["A"]}`
		proto3 = `syntax = "proto3"; `
		marks  = proto3 + `import "google/protobuf/descriptor.proto"; extend google.protobuf.MessageOptions {
			int32 x = 5000; int32 y = 5001; int32 z = 5002 [retention = RETENTION_SOURCE]; } `
	)
	for _, c := range []struct {
		parse      parser
		a, b, want string
	}{
		{avro.Parse, field(part + `},{"name":"b","type":"n.E"`), field(part + `},{"name":"b","type":{"type":"E"}`), same},
		{avro.Parse, field(`["null","R"],"aliases":["x","y"],"order":"ascending"`), field(`["null","n.R"],"aliases":["y","x"]`), same},
		{avro.Parse, field(`"double","default":1000`), field(`"double","default":1.0E3`), same},
		{avro.Parse, `{"type":"fixed","name":"n.F","size":1,"aliases":["n.G"]}`, `{"type":"fixed","name":"F","namespace":"n","size":1,"aliases":["G"]}`, same},
		{avro.Parse, field(`"string"`), field(`{"type":"string","avro.java.string":"String"}`), generated},
		{avro.Parse, field(`"long","default":9007199254740992`), field(`"long","default":9007199254740993`), other},
		{avro.Parse, field(`"int","doc":"a"`), field(`"int","doc":"b"`), other},
		{avro.Parse, field(`["null","int"]`), field(`["int","null"]`), other},
		{avro.Parse, field(part), field(strings.Replace(part, `"E"`, `"m.E"`, 1)), other},
		{avro.Parse, field(part), field(strings.Replace(part, `"A"`, `"B"`, 1)), other},
		{protobuf.Parse, proto3 + `message M { oneof o { int32 a = 1; } optional int32 b = 2; oneof p { int32 c = 3; } reserved 8, 6; }`,
			proto3 + `message M { reserved 6, 8; optional int32 b = 2; oneof p { int32 c = 3; } oneof o { int32 a = 1; } }`, same},
		{protobuf.Parse, proto3 + `import "google/type/date.proto"; import "google/protobuf/any.proto"; enum E { A = 0; C = 2; B = 1; } enum D { Z = 0; }`,
			proto3 + `import "google/protobuf/any.proto"; import "google/type/date.proto"; enum D { Z = 0; } enum E { A = 0; B = 1; C = 2; }`, same},
		{protobuf.Parse, proto3 + `message M { map<int32, M> a = 1; map<bool, M> b = 2; } service S { rpc F(M) returns (M) {} }`,
			proto3 + `message M { map<bool, M> b = 2; map<int32, M> a = 1; } service S { rpc F(M) returns (M); }`, same},
		{protobuf.Parse, marks + `message M { option (x) = 1; option (y) = 2; }`, marks + `message M { option (y) = 2; option (x) = 1; }`, same},
		{protobuf.Parse, marks + `message M { option (z) = 1; }`, marks + `message M {}`, generated},
		{protobuf.Parse, proto3 + `message M {}`, proto3 + `option go_package = "a/b"; message M {}`, generated},
		{protobuf.Parse, marks + `message M { option (x) = 1; }`, marks + `message M {}`, other},
		{protobuf.Parse, proto3 + `message M {} message N {}`, proto3 + `message N {} message M {}`, other},
		{protobuf.Parse, proto3 + `message M { map<int32, M> a = 1; message N {} }`, proto3 + `message M { message N {} map<int32, M> a = 1; }`, other},
		{protobuf.Parse, proto3 + `message M { oneof o { int32 a = 1; } int32 b = 2; }`, proto3 + `message M { int32 a = 1; oneof o { int32 b = 2; } }`, other},
	} {
		a, b, got := mustParse(t, c.parse, c.a).Meaning(), mustParse(t, c.parse, c.b).Meaning(), other
		if a == b {
			got = same
		} else if a.Generated == b.Generated {
			got = generated
		}
		if got != c.want {
			t.Errorf("for %s,\n%s is %s, want %s", c.a, c.b, got, c.want)
		}
	}
}

func TestFlawsOfOtherRegistriesAreMendedAndTold(t *testing.T) {
	t.Parallel()
	record := func(rest string) string {
		return `{"type":"record","name":"n.R","fields":[{"name":"a","type":` + rest + `},{"name":"good","type":"int","default":1}]}`
	}
	const place, state = `{"type":"record","name":"P","fields":[{"name":"x","type":"int"}]}`, `{"type":"enum","name":"S","symbols":["A"]}`
	for _, c := range []struct {
		parse           parser
		text, fit, miss string
		isGrave         bool
	}{
		{avro.Parse, record(`["null",` + state + `],"default":"null"`), "\x00\x00", "\x04\x00", false},
		{avro.Parse, record(`["null","R"],"default":"null"`), "\x00\x00", "\x02", false},
		{avro.Parse, record(`["null","double"],"default":"null"`), "\x00\x00", "\x02", false},
		{avro.Parse, record(place + `,"default":{}`), "\x00\x00", "\x00", false},
		{avro.Parse, record(`{"type":"array","items":` + place + `},"default":[{"x":"1"}]`), "\x00\x00", "\x02", false},
		{avro.Parse, record(`"int","default":4294967296`), "\x00\x00", "", false},
		{avro.Parse, record(`"int","default":0.5`), "\x00\x00", "", false},
		{avro.Parse, record(`"bytes","default":"€"`), "\x00\x00", "", false},
		{avro.Parse, record(`{"type":"enum","name":"S","symbols":["A"],"default":"B"}`), "\x00\x00", "\x02\x00", false},
		{avro.Parse, record(`{"type":"fixed","name":"F","size":1},"default":""`), "a\x00", "a", false},
		{avro.Parse, record(`{"type":"fixed","name":"F","size":1,"logicalType":"decimal","precision":3}`), "a\x00", "a", false},
		{avro.Parse, record(`{"type":"bytes","logicalType":"decimal","precision":1000000}`), "\x00\x00", "", false},
		{avro.Parse, record(`"int","aliases":["a","good","b","b"]`), "\x00\x00", "", false},
		{avro.Parse, record(`{"type":"enum","name":"s-1","symbols":["not set"]}`), "\x00\x00", "\x02\x00", true},
		{parseJSON, `{"$schema":"https://example.com/own#","type":"string"}`, `"a"`, `1`, false},
		{parseJSON, `{"required":["a","a"],"properties":{"title":{"description":null,"examples":1,"type":["null","null"]}}}`, `{"a":1}`, `{"a":1,"title":1}`, false},
		{parseJSON, `{"$schema":"http://json-schema.org/draft-04/schema#","required":[],"enum":[1,1]}`, `1`, `2`, false},
		{protobuf.Parse, `syntax = "proto3"; message M { string a = 1 [(own.mark) = 1, json_name = "b"]; map<int32, M> m = 2; }`, "\x0a\x00", "\x08\x01", true},
		{protobuf.Parse, `syntax = "proto3"; message M { google.protobuf.Timestamp at = 1; map<int32, .google.protobuf.Value> m = 2; }`, "\x0a\x02\x08\x01", "\x0a\x02\x0a\x00", true},
	} {
		s := mustParse(t, c.parse, c.text)
		if flaw := s.Flaw(); flaw == nil || flaw.IsGrave != c.isGrave || s.Text() != c.text {
			t.Errorf("%s has the flaw %+v, and is stored as %s", c.text, flaw, s.Text())
		}
		if s.Check([]byte(c.fit), nil) != nil || s.Check([]byte(c.miss), nil) == nil {
			t.Errorf("%s should take %q and not %q", c.text, c.fit, c.miss)
		}
		if without := strings.Replace(c.text, `,{"name":"good","type":"int","default":1}`, "", 1); without != c.text {
			if problems := s.Reads(mustParse(t, c.parse, without)); problems != nil {
				t.Errorf("%s has lost its good default: %q", c.text, problems)
			}
		}
	}
}

func TestPlainBytesHaveNoLength(t *testing.T) {
	t.Parallel()
	s := mustParse(t, avro.Parse, `"bytes"`)
	shown, err := s.JSON([]byte("abc"), nil)
	if s.Check([]byte("abc"), nil) != nil || string(shown) != `"YWJj"` {
		t.Errorf("got %s, %v", shown, err)
	}
}

// This test measures the memory of the process, so it does not run in parallel.
func TestSmallProtobufSchemasSayWhatTheyHold(t *testing.T) {
	for _, head := range []string{``, `import "google/protobuf/timestamp.proto";`, `import "confluent/meta.proto"; import "google/type/datetime.proto";`} {
		text := `syntax = "proto3"; ` + head + ` message M { ` + numbered(`string f%[2]d = %[2]d;`, " ", 10) + ` }`
		all := []format.Schema{mustParse(t, protobuf.Parse, text)}
		memoryAfterCollection() // it empties the pools
		before := memoryAfterCollection()
		const count = 50
		for range count {
			all = append(all, mustParse(t, protobuf.Parse, text))
		}
		held := (int(memoryAfterCollection().HeapAlloc) - int(before.HeapAlloc)) / count
		if size := all[count].Size(); held > 2*size || size > 3*held {
			t.Errorf("with %q a schema holds %d bytes, and says %d", head, held, size)
		}
	}
}
