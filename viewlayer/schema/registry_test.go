package schema

import (
	"crypto/rand"
	"fmt"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/logtest"
	"github.com/polylog-broker/polylog/logstore/vfs"
)

type fixture struct {
	Vhost
	t testing.TB
}

func newFixture(t *testing.T) *fixture {
	t.Parallel()
	return open(t, logstore.Options{})
}

func open(t testing.TB, o logstore.Options) *fixture {
	o.Dir, o.FS, o.SegmentBytes = "log", vfs.NewMem(), 4<<20
	store, err := logstore.Open(o)
	f := &fixture{t: t}
	f.must(err)
	t.Cleanup(func() { store.Close() })
	newID := func() (id [16]byte) {
		rand.Read(id[:])
		return id
	}
	f.Vhost = Open(Options{Store: store, Now: time.Now, After: time.After, NewID: newID}).In("/")
	return f
}

func (f *fixture) must(err error) {
	f.t.Helper()
	if err != nil {
		f.t.Fatal(err)
	}
}

func (f *fixture) add(subject string, s Schema) Version {
	f.t.Helper()
	x, _, err := f.Register(f.t.Context(), subject, s, 0)
	f.must(err)
	return x
}

func (f *fixture) refuses(code Code, subject string, s Schema) error {
	f.t.Helper()
	_, _, err := f.Register(f.t.Context(), subject, s, 0)
	f.wantCode(code, err)
	return err
}

func (f *fixture) wantCode(code Code, err error) {
	f.t.Helper()
	if !Is(err, code) {
		f.t.Fatalf("got %v, want the code %d", err, code)
	}
}

func (f *fixture) setLevel(subject string, level Level) {
	f.t.Helper()
	f.must(f.Configure(f.t.Context(), subject, Settings{Level: level}))
}

func avroRecord(fields string) Schema {
	return Schema{Text: `{"type":"record","name":"R","fields":[` + fields + `]}`}
}

func TestChangesKeepTheirLevel(t *testing.T) {
	f := newFixture(t)
	table, err := os.ReadFile("testdata/changes.txt")
	f.must(err)
	var kind, template string
	for i, line := range strings.Split(string(table), "\n") {
		cells := strings.Split(line, " | ")
		if section, is := strings.CutPrefix(line, "= "); is {
			kind, template, _ = strings.Cut(section, " ")
		}
		if len(cells) != 3 || line[0] == '#' {
			continue
		}
		subject, want := fmt.Sprint(i), Level(strings.ToUpper(strings.TrimSpace(cells[0])))
		f.add(subject, Schema{Type: Type(kind), Text: strings.Replace(template, "%", cells[1], 1)})
		for _, level := range []Level{Backward, Forward, Full} {
			f.setLevel(subject, level)
			problems, err := f.Compare(t.Context(), subject, Schema{Type: Type(kind), Text: strings.Replace(template, "%", cells[2], 1)}, 0)
			if f.must(err); (problems == nil) != (want == level || want == Full) {
				t.Errorf("%s: under %s the problems are %q", line, level, problems)
			}
		}
	}
}

func TestTransitiveLevelsCompareWithAllVersions(t *testing.T) {
	f := newFixture(t)
	none, optional, needed := avroRecord(""), avroRecord(`{"name":"a","type":"int","default":0}`), avroRecord(`{"name":"a","type":"int"}`)
	for level, versions := range map[Level][]Schema{Backward: {none, optional, needed}, Forward: {needed, optional, none}, Full: {none, optional, needed}} {
		subject := string(level)
		f.setLevel(subject, level+"_TRANSITIVE")
		f.add(subject, versions[0])
		f.add(subject, versions[1])
		if err := f.refuses(Incompatible, subject, versions[2]); !strings.Contains(err.Error(), "version 1") {
			t.Errorf("the refusal does not name the version: %v", err)
		}
		f.setLevel(subject, level)
		f.add(subject, versions[2])
	}
	f.refuses(Incompatible, "FULL", Schema{Type: JSON, Text: "{}"})
	f.setLevel("FULL", None)
	f.add("FULL", Schema{Type: JSON, Text: "{}"})
}

func TestEqualSchemasShareAnID(t *testing.T) {
	f := newFixture(t)
	f.setLevel("", None)
	const proto = "syntax = \"proto3\";\npackage p;\nimport \"google/type/money.proto\";\nimport \"confluent/meta.proto\";\n" +
		"message M { google.type.Money price = 1 [(confluent.field_meta) = {tags: \"PII\"}]; map<string, M> more = 2; optional int32 n = 3; }\n"
	first, err := f.Schema(f.add("p", Schema{Type: Protobuf, Text: proto}).ID)
	f.must(err)
	serialized, err := f.Serialized(t.Context(), first)
	f.must(err)
	for kind, spellings := range map[Type][]string{
		Avro: {
			`{"type":"record","name":"R","namespace":"n","fields":[{"name":"a","type":"int","doc":"a // b"}]}`,
			"\ufeff{\r\n // a comment\r\n \"name\": \"n.R\", /* another */ \"type\": \"record\",\r\n" +
				`"fields": [{"doc": "a // b", "type": {"type": "int"}, "name": "a"}]}` + "\r\n",
		},
		JSON:     {`{"type":"object","required":["a"]}`, "\ufeff{\"required\": [\"a\"],\r\n\t\"type\": \"object\"} // the end"},
		Protobuf: {proto, "\ufeff// a comment\r\n" + strings.ReplaceAll(proto, "\n", " /* more */\r\n"), serialized},
	} {
		want := f.add(string(kind), Schema{Type: kind, Text: spellings[0]})
		for i, text := range spellings {
			if same, other := f.add(string(kind), Schema{Type: kind, Text: text}), f.add(fmt.Sprint(kind, i), Schema{Type: kind, Text: text}); same != want || other.ID != want.ID {
				t.Errorf("%q is %+v and %+v, want %+v", text, same, other, want)
			}
		}
	}
	if a, b := f.add("d", avroRecord(`{"name":"a","type":"int","default":1}`)), f.add("d", avroRecord(`{"name":"a","type":"int","default":2}`)); a.ID == b.ID {
		t.Error("schemas with different defaults share an id")
	}
}

func TestReferencesAreResolvedAndKept(t *testing.T) {
	f := newFixture(t)
	for kind, texts := range map[Type][3]string{
		Avro: {"n.Inner", `{"type":"record","name":"n.Inner","fields":[{"name":"x","type":"int"}]}`,
			`{"type":"record","name":"Outer","namespace":"n","fields":[{"name":"a","type":"Inner"},{"name":"b","type":"n.Inner"}]}`},
		JSON:     {"inner.json", `{"type":"integer"}`, `{"$id":"https://example.com/schemas/outer.json","items":{"$ref":"inner.json"}}`},
		Protobuf: {"a/inner.proto", `syntax = "proto3"; message Inner {}`, `syntax = "proto3"; import "a/inner.proto"; message Outer { Inner a = 1; }`},
	} {
		inner, outer := "inner"+string(kind), Schema{Type: kind, Text: texts[2]}
		f.refuses(InvalidSchema, "outer", outer)
		outer.References = []Reference{{texts[0], inner, Latest}}
		f.refuses(InvalidSchema, "outer", outer)
		used, user := f.add(inner, Schema{Type: kind, Text: texts[1]}), f.add("outer", outer)
		if got := f.Referrers(used, false); !slices.Equal(got, []int{user.ID}) {
			t.Errorf("%s: the referrers are %v", kind, got)
		}
		remove := func(subject string, permanently bool) error {
			_, err := f.DeleteSubject(t.Context(), subject, permanently)
			return err
		}
		f.wantCode(Referenced, remove(inner, false))
		f.must(remove("outer", false))
		f.must(remove(inner, false))
		f.wantCode(Referenced, remove(inner, true)) // records may still have the outer schema
		f.must(remove("outer", true))
		f.must(remove(inner, true))
	}
	if left := f.r.Store.Count(f.prefix) - f.r.Store.Count(f.deletedPrefix()); left != 1 {
		t.Errorf("%d keys are left besides the deleted IDs, want only the counter", left)
	}
}

func TestDeletionHasTwoSteps(t *testing.T) {
	f := newFixture(t)
	x := f.add("s", avroRecord(""))
	remove := func(permanently bool) error {
		_, err := f.DeleteVersion(t.Context(), "s", x.Number, permanently)
		return err
	}
	f.wantCode(VersionNotDeleted, remove(true))
	f.must(remove(false))
	f.wantCode(VersionDeleted, remove(false))
	_, err := f.Version("s", Latest, false)
	f.wantCode(NoSubject, err)
	if again := f.add("s", avroRecord("")); again.ID != x.ID || again.Number != 2 {
		t.Errorf("registered again, it is %+v", again)
	}
	f.must(remove(true))
	_, err = f.Schema(x.ID)
	f.must(err)
	x.Number = 2
	f.must(remove(false))
	f.must(remove(true))
	_, err = f.Schema(x.ID)
	f.wantCode(NoSchema, err)
	if next := f.add("s", Schema{Text: `"int"`}); next.ID == x.ID {
		t.Error("an id was given twice")
	}
}

func TestImportKeepsIDsAndNeverChangesOne(t *testing.T) {
	f := newFixture(t)
	const guid = "0f8fad5b-d9cb-469f-a165-70867728950e"
	s := Schema{ID: 700, GUID: guid, Text: `"int"`}
	f.refuses(NotPermitted, "s", s)
	for _, wantNew := range []bool{true, false} {
		if isNew, err := f.Import(t.Context(), Version{Subject: "s", Number: 5}, s); err != nil || isNew != wantNew {
			t.Fatalf("the import gives %v, %v", isNew, err)
		}
	}
	if found, err := f.ByGUID(guid); err != nil || found.ID != 700 {
		t.Errorf("the GUID gives %+v, %v", found, err)
	}
	for x, s := range map[Version]Schema{
		{Subject: "t", Number: 1}: {ID: 700, Text: `"long"`},
		{Subject: "u", Number: 1}: {ID: 701, GUID: guid, Text: `"long"`},
		{Subject: "s", Number: 5}: {ID: 702, Text: `"long"`},
	} {
		_, err := f.Import(t.Context(), x, s)
		f.wantCode(NotPermitted, err)
	}
	if next := f.add("s", Schema{Text: `"long"`}); next.ID != 701 || next.Number != 6 {
		t.Errorf("the next version is %+v", next)
	}
	f.must(f.SetMode(t.Context(), "", ReadOnly, false))
	f.refuses(NotPermitted, "s", Schema{Text: `"double"`})
}

func TestNodesNeverGiveAnIDTwice(t *testing.T) {
	t.Parallel()
	const each = 10
	order := logtest.New()
	nodes := []*fixture{open(t, logstore.Options{Sequencer: order.Node()}), open(t, logstore.Options{Sequencer: order.Node()})}
	var all sync.WaitGroup
	for n, f := range nodes {
		all.Go(func() {
			for i := range each {
				if _, _, err := f.Register(t.Context(), "s", Schema{Type: JSON, Text: fmt.Sprintf(`{"title":"%d %d"}`, n, i)}, 0); err != nil {
					t.Error(err)
				}
			}
		})
	}
	all.Wait()
	f := nodes[0]
	f.must(f.r.Store.CatchUp(t.Context()))
	versions := f.All("", false)
	for i, x := range versions {
		if x.ID != i+1 || x.Number != i+1 || len(versions) != 2*each {
			t.Fatalf("the versions are %+v", versions)
		}
	}
}
