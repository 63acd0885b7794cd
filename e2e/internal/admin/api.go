package admin

import (
	"encoding/json"
	"io"
	"net/http"
	"strconv"
	"strings"
	"testing"

	"github.com/polylog-broker/polylog/e2e/harness"
	"github.com/polylog-broker/polylog/e2e/internal/client"
)

// Get returns the status and the body of a GET, or 0.
func Get(b *harness.Broker, path string) (status int, body string) {
	res, err := (&http.Client{Timeout: client.Patience}).Get("http://" + b.HTTP + path)
	if err != nil {
		return 0, err.Error()
	}
	defer res.Body.Close()
	text, _ := io.ReadAll(res.Body)
	return res.StatusCode, string(text)
}

// CallAPI sends "METHOD path" as guest, and returns the answer. A refused change fails the test. A
// refused GET does not, so that a caller can wait for an object.
func CallAPI(t *testing.T, address, request, body string) string {
	t.Helper()
	method, path, _ := strings.Cut(request, " ")
	req, err := http.NewRequestWithContext(t.Context(), method, "http://guest:guest@"+address+"/api/"+path, strings.NewReader(body))
	client.Must(t, err)
	req.Header.Set("Content-Type", "application/json")
	res, err := http.DefaultClient.Do(req)
	client.Must(t, err)
	defer res.Body.Close()
	text, err := io.ReadAll(res.Body)
	if err != nil || method != http.MethodGet && res.StatusCode >= http.StatusMultipleChoices {
		t.Fatalf("%s: %d %s (%v)", request, res.StatusCode, text, err)
	}
	return string(text)
}

// AwaitAPI waits until the answer to a GET has the texts.
func AwaitAPI(t *testing.T, b *harness.Broker, path string, texts ...string) {
	t.Helper()
	client.Await(t, path, func() error { return client.ExpectText(CallAPI(t, b.HTTP, "GET "+path, ``), texts...) })
}

// RegisterSchema registers a schema that has this name, and returns its id.
func RegisterSchema(t *testing.T, b *harness.Broker, name string) int {
	t.Helper()
	text := `{"type":"fixed","name":"` + name + `","size":1}`
	answer := CallAPI(t, b.HTTP, "POST schemas/subjects/"+name+"/versions", `{"schema":`+strconv.Quote(text)+`}`)
	var registered struct{ ID int }
	client.Must(t, json.Unmarshal([]byte(answer), &registered))
	return registered.ID
}

// WantFreshSchemaID checks that a new schema does not get an id up to the one that a restore has
// lost.
func WantFreshSchemaID(t *testing.T, b *harness.Broker, lost int) (id int) {
	t.Helper()
	if id = RegisterSchema(t, b, "fresh"); id <= lost {
		t.Errorf("a new schema has the id %d, and clients remember the id %d", id, lost)
	}
	return id
}
