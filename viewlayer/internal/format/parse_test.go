package format_test

import (
	"encoding/base64"
	"runtime"
	"strings"
	"testing"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/descriptorpb"

	"github.com/polylog-broker/polylog/viewlayer/internal/format"
	"github.com/polylog-broker/polylog/viewlayer/internal/format/avro"
	"github.com/polylog-broker/polylog/viewlayer/internal/format/protobuf"
)

func TestProtobufAsOthersWriteItEqualsItsPlainForm(t *testing.T) {
	t.Parallel()
	const (
		head  = `syntax = "proto3"; package p; `
		meta  = `import "confluent/meta.proto"; `
		short = `int32 n = 2 [(confluent.field_meta) = { params: [{ key: "connect.type", value: "int16" }] }];`
		plain = `map<string, int32> by_name = 1;`
		java  = `repeated .p.M.ByNameEntry by_name = 1; message ByNameEntry { option map_entry = true; string key = 1; int32 value = 2; }`
	)
	deep := strings.Repeat("{", 200)
	for _, c := range [][2]string{
		{`message M {` + java + ` optional bool b = 3; }`, `message M {` + plain + ` optional bool b = 3; }`},
		{`message M {` + short + `}`, meta + `message M {` + short + `}`},
		{`message M {` + java + short + `}`, meta + `message M {` + plain + short + `}`},
		{"// a comment\rmessage M {}\r", `message M {}`},
		{`option java_package = '\'` + deep + `'; /*` + deep + `*/ //` + deep, `option java_package = "'` + deep + `";`},
	} {
		if mustParse(t, protobuf.Parse, head+c[0]).Identity() != mustParse(t, protobuf.Parse, head+c[1]).Identity() {
			t.Errorf("%q differs from %q", c[0], c[1])
		}
	}
	_, err := protobuf.Parse(head+`import "m"; message N { M m = 1; }`, []format.Source{{Name: "m", Text: head + `message M {` + java + short + `}`}})
	wantError(t, "as a reference", err, "")
}

func TestBrokenDescriptorIsRefusedInPlainWords(t *testing.T) {
	t.Parallel()
	field := &descriptorpb.FieldDescriptorProto{
		Name: new("a"), Number: new(int32(1)), Type: descriptorpb.FieldDescriptorProto_TYPE_BOOL.Enum(), OneofIndex: new(int32(7)),
	}
	raw, _ := proto.Marshal(&descriptorpb.FileDescriptorProto{
		MessageType: []*descriptorpb.DescriptorProto{{Name: new("M"), Field: []*descriptorpb.FieldDescriptorProto{field}}},
	})
	_, err := protobuf.Parse(base64.StdEncoding.EncodeToString(raw), nil)
	wantError(t, "a missing oneof", err, "does not describe a valid .proto file")
}

func TestFlawedAvroIsTakenAsConfluentTakesIt(t *testing.T) {
	t.Parallel()
	record := func(fields string) string { return `{"type":"record","name":"R","fields":[` + fields + `]}` }
	identities := map[string]bool{}
	for _, text := range []string{
		record(`{"name":"a","type":"string"}`),
		record(`{"name":"a","type":"string","default":null}`),
		record(`{"name":"a","type":"string","default":0}`),
		record(`{"name":"a","type":"int","default":"0"}`),
		record(`{"name":"a","type":["null","int"],"default":"null"}`),
		record(`{"name":"a","type":{"type":"array","items":"R"},"default":null}`),
		record(`{"name":"a","type":"int","order":"DESCENDING"}`),
		record(`{"name":"a","type":{"type":"bytes","logicalType":"decimal","precision":2,"scale":5}}`),
		record(`{"name":"a","type":{"type":"bytes","logicalType":"decimal","precision":"5"}}`),
		`{"type":"record","name":"R","namespace":null,"fields":[{"name":"a","type":"long"}]}`,
		`{"type":"record","name":"R","namespace":"db-1.2x","fields":[{"name":"a","type":["null","db-1.2x.R"]}]}`,
	} {
		s := mustParse(t, avro.Parse, text)
		if s.Text() != text || identities[s.Identity()] {
			t.Errorf("%s has become %s, or equals another", text, s.Text())
		}
		identities[s.Identity()] = true
		wantError(t, text, s.Check([]byte{0}, nil), "")
	}
	flawed := record(`{"name":"good","type":"int","default":1},{"name":"bad","type":"string","default":null}`)
	if problems := mustParse(t, avro.Parse, flawed).Reads(mustParse(t, avro.Parse, record(``))); len(problems) != 1 || !strings.HasPrefix(problems[0], "bad") {
		t.Errorf("only the wrong default should count as none: %q", problems)
	}
	_, err := avro.Parse(`["null","R"]`, []format.Source{{Name: "R", Text: flawed}})
	wantError(t, "as a reference", err, "")
}

func TestLongNamesDoNotMultiplyWhatIsShown(t *testing.T) {
	t.Parallel()
	s := mustParse(t, protobuf.Parse, `syntax = "proto3"; message M { repeated E e = 1; enum E { `+strings.Repeat("Z", 250)+` = 0; } }`)
	for size, want := range map[int]string{100: "", 250_000: "long names"} {
		_, err := s.JSON(protowire.AppendBytes([]byte{0x0a}, make([]byte, size)), nil)
		wantError(t, "a packed enum", err, want)
	}
}

// The next two tests measure the memory of the process, so they do not run in parallel.

func memoryAfterCollection() (m runtime.MemStats) {
	runtime.GC()
	runtime.ReadMemStats(&m)
	return m
}

func TestExcessiveProtobufIsRefusedInLittleMemory(t *testing.T) {
	for _, text := range []string{
		nested(`message M{`, ``, `}`, 20_000),
		`option (a) = ` + nested(`{a:`, `1`, `}`, 100_000) + `;`,
		`option (a) = {` + nested(`a<`, ``, `>`, 100_000) + `};`,
		strings.Repeat(";", 500_000),
	} {
		before := memoryAfterCollection()
		_, err := protobuf.Parse(text, nil)
		wantError(t, text, err, "nested too deeply")
		if taken := memoryAfterCollection().TotalAlloc - before.TotalAlloc; taken > 16<<20 {
			t.Errorf("%.20q has taken %d MiB", text, taken>>20)
		}
	}
}

func TestAvroHoldsLittleAndStillJudgesChanges(t *testing.T) {
	text := `{"type":"record","name":"R","fields":[` + numbered(`{"name":"column_%[1]d","type":["null","string"],"default":null}`, ",", 100) + `]}`
	all := []format.Schema{mustParse(t, avro.Parse, text)}
	before := memoryAfterCollection()
	const count = 40
	for range count {
		all = append(all, mustParse(t, avro.Parse, text))
	}
	held := (int(memoryAfterCollection().HeapAlloc) - int(before.HeapAlloc)) / count
	if size := all[0].Size(); size > 64<<10 || held > 2*size {
		t.Errorf("a schema of %d bytes holds %d, and says %d", len(text), held, size)
	}
	if problems := all[0].Reads(all[count]); problems != nil {
		t.Errorf("a schema does not read itself: %q", problems)
	}
	if all[1].Reads(mustParse(t, avro.Parse, `"int"`)) == nil {
		t.Error("a record reads a number")
	}
}
