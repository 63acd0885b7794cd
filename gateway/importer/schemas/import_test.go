package schemas

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"reflect"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/sr"

	"github.com/polylog-broker/polylog/gateway/importer"
)

var (
	moneyProto = sr.Schema{Type: sr.TypeProtobuf, Schema: `syntax = "proto3"; message Money { int64 cents = 1; }`}
	orderProto = sr.Schema{
		Type: sr.TypeProtobuf, Schema: `syntax = "proto3"; import "money.proto"; message Order { Money total = 1; }`,
		References: []sr.SchemaReference{{Name: "money.proto", Subject: "shared/money", Version: 1}},
	}
)

func TestImportCopiesARegistryWithItsIDs(t *testing.T) {
	t.Parallel()
	b, ctx := launchRegistry(t), t.Context()
	source := b.client("")
	b.register(source, "shared/money", moneyProto)
	b.register(source, "orders-value", orderProto)
	for _, text := range []string{`"int"`, `"long"`} {
		b.register(source, "counts-value", sr.Schema{Schema: text})
	}
	b.must(source.DeleteSchema(ctx, "counts-value", 1, sr.SoftDelete))
	b.must(source.SetCompatibility(ctx, sr.SetCompatibility{Level: sr.CompatFull}, "orders-value")[0].Err)
	run := func(vhost string, dryRun bool) (added any, left []string) {
		return b.importSchemas("http://"+b.Addresses()["schemas"], vhost, dryRun)
	}
	for _, vhost := range []string{"new", "used"} {
		b.manage("PUT", "vhosts/"+vhost, "")
		b.manage("PUT", "permissions/"+vhost+"/guest", `{"configure":".*","write":".*","read":".*"}`)
	}
	b.manage("PUT", "vhosts/fresh", "")
	b.manage("PUT", "permissions/fresh/guest", `{"configure":".*","write":".*","read":".*"}`)
	b.importSchemas("http://"+b.Addresses()["schemas"]+"/vhosts/used", "fresh", false)
	if id := b.register(b.client("/vhosts/fresh"), "first", sr.Schema{Schema: `"int"`}).ID; id != futureIDs+1 {
		t.Errorf("after the import of an empty registry, a schema gets the id %d", id)
	}
	for i, want := range []int64{4, 4, 0, 0} {
		if added, left := run("new", i%3 == 0); added != want || left != nil {
			t.Errorf("run %d has added %v and left %q, want %d", i, added, left, want)
		}
	}
	for _, path := range []string{"schemas?deleted=true", "summary"} {
		if got, want := b.manage("GET", "schemas/vhosts/new/"+path, ""), b.manage("GET", "schemas/"+path, ""); got != want {
			t.Errorf("the copy has %s, want %s", got, want)
		}
	}
	b.register(b.client("/vhosts/used"), "early", sr.Schema{Schema: `"string"`})
	for _, dryRun := range []bool{true, false} {
		if _, left := run("used", dryRun); !strings.Contains(strings.Join(left, "\n"), "belongs to another schema") {
			t.Errorf("with a taken id the import has left %q", left)
		}
	}
}

func TestASchemaOfBothRegistriesKeepsBothIDs(t *testing.T) {
	t.Parallel()
	source, b, restored, ctx := launchRegistry(t), launchRegistry(t), launchRegistry(t), t.Context()
	address, text := "http://"+source.Addresses()["schemas"], sr.Schema{Schema: `"int"`}
	b.importSchemas(address, "/", false)
	own, theirs := b.register(b.client(""), "counts", text).ID, source.register(source.client(""), "counts", text).ID
	for i, want := range []int64{1, 1, 0} {
		if added, left := b.importSchemas(address, "/", i == 0); added != want || left != nil {
			t.Fatalf("run %d has added %v and left %q, want %d", i, added, left, want)
		}
	}
	for range 2 {
		restored.manage("POST", "definitions", b.manage("GET", "definitions", ""))
	}
	for _, b := range []registryBroker{b, restored} {
		wantBoth := func(want int) {
			t.Helper()
			for _, id := range []int{own, theirs} {
				if status, answer := b.call("GET", fmt.Sprint("/api/schemas/schemas/ids/", id), ""); status != want {
					t.Errorf("the id %d gets %d %s, want %d", id, status, answer, want)
				}
			}
		}
		wantBoth(http.StatusOK)
		if x := b.register(b.client(""), "counts", text); x.ID != theirs || x.Version != 1 {
			t.Errorf("a serializer gets the id %d and the version %d, unlike at the source", x.ID, x.Version)
		}
		for _, how := range []sr.DeleteHow{sr.SoftDelete, sr.HardDelete} {
			b.must(b.client("").DeleteSchema(ctx, "counts", 1, how))
		}
		wantBoth(http.StatusNotFound)
	}
}

// importSchemas expects the warnings in their order.
func (b registryBroker) importSchemas(source, vhost string, dryRun bool, warnings ...string) (added any, left []string) {
	job := &importer.Job{DryRun: dryRun, Say: func(string) {}}
	job.Warn = func(line string) {
		if len(warnings) > 0 && strings.Contains(line, warnings[0]) {
			warnings = warnings[1:]
		} else if !strings.HasPrefix(line, "these subjects are here and not at the source") {
			b.t.Error(line)
		}
	}
	job.Call = func(_ context.Context, method, path string, body []byte) ([]byte, error) {
		status, answer := b.call(method, path, string(body))
		if status != 200 {
			return nil, &importer.StatusError{Status: status, Err: errors.New(answer)}
		}
		return []byte(answer), nil
	}
	s := Schemas{Job: job, Vhost: vhost, URL: source, User: "guest", Password: "guest", Client: ownClient}
	summary, err := s.Run(b.t.Context())
	b.must(err)
	if len(warnings) > 0 {
		b.t.Errorf("the import has not warned of %q", warnings)
	}
	return summary[1][2], job.Left()
}

func TestImportForeseesWhatItLeavesAndKeepsItsIDsFree(t *testing.T) {
	t.Parallel()
	const refersTo = `{"id":%d,"schema":"[\"null\",\"T\"]","references":[{"name":"T","subject":"%s","version":1}]}`
	for name, c := range map[string]struct {
		highest string // the source's answer
		next    int
	}{"by its versions": {"", 1_000_010}, "by the source's count": {`{"maxId":20}`, 1_000_021}} {
		versions := map[string]string{
			"a-user": fmt.Sprintf(refersTo, 2, "b-type"), "b-type": `{"id":1,"schema":"{\"type\":\"fixed\",\"name\":\"T\",\"size\":1}"}`,
			"c-user": fmt.Sprintf(refersTo, 8, "d-broken"), "d-broken": `{"id":9,"schemaType":"XML","schema":"<a/>"}`,
		}
		source := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			switch parts := strings.Split(r.URL.Path, "/")[1:]; {
			case r.URL.Path == "/subjects":
				io.WriteString(w, `["a-user","b-type","c-user","d-broken"]`)
			case parts[0] == "subjects" && len(parts) == 3:
				io.WriteString(w, "[1]")
			case parts[0] == "subjects":
				io.WriteString(w, versions[parts[1]])
			case parts[0] == "schemas" && c.highest != "":
				io.WriteString(w, c.highest)
			default:
				http.NotFound(w, r)
			}
		}))
		t.Cleanup(source.Close)
		dry, b := launchRegistry(t), launchRegistry(t)
		foreseen, foreseenLeft := dry.importSchemas(source.URL, "/", true)
		if keys := dry.stopAndCount("schema/"); keys != 0 {
			t.Errorf("%s: the dry run has stored %d keys", name, keys)
		}
		added, left := b.importSchemas(source.URL, "/", false)
		if added != int64(2) || len(left) != 2 || foreseen != added || !reflect.DeepEqual(foreseenLeft, left) {
			t.Errorf("%s: added %v and left %q, after a dry run with %v and %q", name, added, left, foreseen, foreseenLeft)
		}
		if id := b.register(b.client(""), "new", sr.Schema{Schema: `"int"`}).ID; id != c.next {
			t.Errorf("%s: a new schema has the id %d, want %d", name, id, c.next)
		}
		versions["d-broken"] = `{"id":9,"schema":"\"Unknown\""}`
		for _, dryRun := range []bool{true, false} {
			added, left := b.importSchemas(source.URL, "/", dryRun, `"d-broken" keeps its id and text`, `"c-user" keeps its id and text`)
			if added != int64(2) || left != nil {
				t.Errorf("%s: the second import has added %v and left %q", name, added, left)
			}
		}
	}
}
