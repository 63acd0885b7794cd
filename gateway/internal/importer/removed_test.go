package importer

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

	"github.com/polylog-broker/polylog/gateway/internal/api/confluent"
)

// namesIn returns a function for Job.Warn, which keeps the kind and the names of what is only here.
func namesIn(got *[]string) func(string) {
	filler := regexp.MustCompile(`^these | are here .* delete them here`)
	return func(line string) { *got = append(*got, filler.ReplaceAllString(line, "")) }
}

func TestRemovedVhostsAndLimitsAreNamed(t *testing.T) {
	t.Parallel()
	var got []string
	r := RabbitMQ{Vhosts: Pattern{Except: regexp.MustCompile("^other$")}, Job: answering(`{
		"vhosts": [{"name": "/"}, {"name": "shop"}, {"name": "old"}, {"name": "other"}],
		"users": [{"name": "ann", "limits": {"max-connections": 5, "max-channels": 9}}, {"name": "me", "limits": {"max-channels": 9}}],
		"global_parameters": [{"name": "motto"}],
		"parameters": [{"component": "vhost-limits", "name": "limits", "vhost": "shop", "value": {"max-queues": 7}},
			{"component": "vhost-limits", "name": "limits", "vhost": "other", "value": {"max-queues": 7}}]}`).Job}
	r.Warn = namesIn(&got)
	var file definitions
	err := json.Unmarshal([]byte(`{"vhosts": [{"name": "shop"}],
		"users": [{"name": "bob", "limits": []}, {"name": "ann", "limits": {"max-channels": 3}}],
		"parameters": [{"component": "vhost-limits", "name": "limits", "vhost": "shop", "value": []}]}`), &file)
	err = errors.Join(err, r.warnOfRemoved(t.Context(), file, "me"))
	want := []string{"vhosts: 'old'", "global_parameters: 'motto'", "limits: max-connections of user 'ann', max-queues of vhost 'shop'"}
	if err != nil || !slices.Equal(got, want) {
		t.Errorf("the warnings are %q (%v)", got, err)
	}
}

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
			return nil, &StatusError{http.StatusNotFound, errors.New(path)}
		}
		var d confluent.Document
		err := json.Unmarshal(body, &d)
		for _, r := range d.References {
			referenced = append(referenced, r.Version)
		}
		return []byte(answer), err
	}
	s := Schemas{Job: &Job{Call: call, Warn: namesIn(&got)}, Vhost: "v", URL: source.URL, Client: source.Client()}
	_, err := s.Run(t.Context())
	want := []string{`subjects: "old"`, `versions: version 1 of the subject "item"`, "levels of compatibility: NONE at /config/item"}
	if err != nil || !slices.Equal(got, want) || !slices.Equal(referenced, []int{2}) || len(s.Left()) > 0 {
		t.Errorf("the warnings are %q, the references name %v, and %q are left (%v)", got, referenced, s.Left(), err)
	}
}
