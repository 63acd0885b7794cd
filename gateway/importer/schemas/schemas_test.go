package schemas

import (
	"context"
	"encoding/json"
	"errors"
	"net/http"
	"net/http/httptest"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/polylog-broker/polylog/gateway/importer"
	"github.com/polylog-broker/polylog/gateway/management/confluent"
)

func TestAnImportOfSchemasNamesWhatIsOnlyHereAndResolvesLatest(t *testing.T) {
	t.Parallel()
	const item = `{"id": 1, "version": 2, "schema": "x"}`
	there := map[string]string{
		"/subjects": `["item", "order"]`, "/subjects/item/versions": "[2]", "/subjects/order/versions": "[1]",
		"/subjects/item/versions/2": item, "/subjects/item/versions/latest": item,
		"/subjects/order/versions/1": `{"id": 2, "schema": "x", "references": [{"name": "Item", "subject": "item", "version": -1}]}`,
	}
	source := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if there[r.URL.Path] == "" {
			w.WriteHeader(http.StatusNotFound)
		}
		w.Write([]byte(there[r.URL.Path]))
	}))
	t.Cleanup(source.Close)
	here := map[string]string{
		"config": `{"compatibilityLevel": "BACKWARD"}`, "config/item": `{"compatibilityLevel": "NONE"}`, "import": "{}", "import/ids": "{}",
		"subjects": `["item", "old", "order"]`, "subjects/item/versions": "[1, 2]", "subjects/order/versions": "[1]",
	}
	var got []string
	var referenced []int
	call := func(_ context.Context, _, path string, body []byte) ([]byte, error) {
		answer, has := here[strings.TrimPrefix(path, confluent.ManagementPrefix+"vhosts/v/")]
		if !has {
			return nil, &importer.StatusError{Status: http.StatusNotFound, Err: errors.New(path)}
		}
		var d confluent.Document
		err := json.Unmarshal(body, &d)
		for _, r := range d.References {
			referenced = append(referenced, r.Version)
		}
		return []byte(answer), err
	}
	filler := regexp.MustCompile(`^these | are here .* delete them here`)
	warn := func(line string) { got = append(got, filler.ReplaceAllString(line, "")) }
	s := Schemas{Job: &importer.Job{Call: call, Warn: warn}, Vhost: "v", URL: source.URL, Client: source.Client()}
	_, err := s.Run(t.Context())
	want := []string{`subjects: "old"`, `versions: version 1 of the subject "item"`, "levels of compatibility: NONE at /config/item"}
	if err != nil || !slices.Equal(got, want) || !slices.Equal(referenced, []int{2}) || len(s.Left()) > 0 {
		t.Errorf("the warnings are %q, the references name %v, and %q are left (%v)", got, referenced, s.Left(), err)
	}
}
