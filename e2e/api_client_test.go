package e2e

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"testing"

	"github.com/getkin/kin-openapi/openapi3"

	"github.com/polylog-broker/polylog/e2e/harness"
	"github.com/polylog-broker/polylog/e2e/internal/admin"
	"github.com/polylog-broker/polylog/e2e/internal/client"
)

// apiClient calls /api/polylog/ at one node after the other, and holds each request and answer to
// the OpenAPI description that the broker serves.
type apiClient struct {
	t     *testing.T
	login string // USER:PASSWORD
	body  string
	*apiTarget
}

type apiTarget struct {
	nodes     []*harness.Broker
	calls     int
	described *openapi3.T
	succeeded map[*openapi3.Operation]bool
}

func newAPIClient(t *testing.T, nodes []*harness.Broker) apiClient {
	described, err := openapi3.NewLoader().LoadFromData([]byte(admin.CallAPI(t, nodes[0].HTTP, "GET polylog/openapi.json", ``)))
	must(t, err)
	must(t, described.Validate(t.Context()))
	return apiClient{t: t, login: "guest:guest", apiTarget: &apiTarget{nodes: nodes, described: described, succeeded: map[*openapi3.Operation]bool{}}}
}

func (a apiClient) as(user string) apiClient {
	a.login = user + ":sesame"
	return a
}

func (a apiClient) with(body string) apiClient {
	a.body = body
	return a
}

// says sends "METHOD path", and checks the status and that the answer has the texts.
func (a apiClient) says(status int, line string, texts ...string) string {
	a.t.Helper()
	answer, err := a.try(status, line, texts...)
	must(a.t, err)
	return answer
}

// soonSays waits for the effect of something that has no answer, such as an acknowledgement.
func (a apiClient) soonSays(line string, texts ...string) {
	a.t.Helper()
	await(a.t, line, func() error {
		_, err := a.try(http.StatusOK, line, texts...)
		return err
	})
}

func (a apiClient) try(status int, line string, texts ...string) (string, error) {
	method, target, _ := strings.Cut(line, " ")
	got, answer := a.send(method, target)
	if got != status {
		return answer, fmt.Errorf("%s: %d %s, want %d", line, got, answer, status)
	}
	path, rawQuery, _ := strings.Cut(target, "?")
	op := a.operation(method, path)
	err := errors.Join(client.ExpectText(answer, texts...), checkAnswer(op, status, answer))
	if err == nil && status < 300 {
		err = a.checkParameters(op, method, path, rawQuery)
	}
	if err != nil {
		return answer, fmt.Errorf("%s: %w", line, err)
	}
	return answer, nil
}

func (a apiClient) send(method, target string) (status int, answer string) {
	a.calls++
	address := "http://" + a.login + "@" + a.nodes[a.calls%len(a.nodes)].HTTP + "/api/polylog/" + target
	req, err := http.NewRequestWithContext(a.t.Context(), method, address, strings.NewReader(a.body))
	must(a.t, err)
	res, err := http.DefaultClient.Do(req)
	must(a.t, err)
	defer res.Body.Close()
	text, err := io.ReadAll(res.Body)
	must(a.t, err)
	return res.StatusCode, string(text)
}

func (a apiClient) operation(method, path string) *openapi3.Operation {
	for pattern, item := range a.described.Paths.Map() {
		matches := func(want, part string) bool { return want == part || want[0] == '{' }
		if op := item.GetOperation(method); op != nil && slices.EqualFunc(strings.Split(pattern[1:], "/"), strings.Split(path, "/"), matches) {
			return op
		}
	}
	a.t.Fatalf("%s %s is not described", method, path)
	return nil
}

// checkParameters checks that those of a request are described. The first time it also checks that
// the broker knows all described ones: it names the first unknown one, and "zz" stops the call.
func (a apiClient) checkParameters(op *openapi3.Operation, method, path, rawQuery string) error {
	query, err := url.ParseQuery(rawQuery)
	for name := range query {
		if op.Parameters.GetByInAndName("query", name) == nil {
			return fmt.Errorf("the parameter %s is not described", name)
		}
	}
	for i := 0; i < len(op.Parameters) && !a.succeeded[op]; i++ {
		if name := op.Parameters[i].Value.Name; !query.Has(name) && op.Parameters[i].Value.In != "header" {
			if _, answer := a.send(method, path+"?"+rawQuery+"&zz=1&"+name+"=1"); strings.Contains(answer, "'"+name+"' is not a parameter") {
				return errors.New(answer)
			}
		}
	}
	a.succeeded[op] = true
	return err
}

func checkAnswer(op *openapi3.Operation, status int, answer string) error {
	response := op.Responses.Status(status)
	if status >= 400 {
		response = op.Responses.Default()
	}
	if response == nil {
		return fmt.Errorf("the status %d is not described", status)
	}
	content := response.Value.Content.Get("application/json")
	if content == nil && answer == "" {
		return nil
	}
	var value any
	if err := json.Unmarshal([]byte(answer), &value); err != nil || content == nil {
		return fmt.Errorf("the answer %q is not as described", answer)
	}
	return errors.Join(content.Schema.Value.VisitJSON(value), checkFields(content.Schema.Value, value))
}

// checkFields refuses fields that are not described. The schemas allow them, for later releases.
func checkFields(schema *openapi3.Schema, value any) (err error) {
	var isOpen bool
	var items *openapi3.SchemaRef
	fields := openapi3.Schemas{}
	for all := []*openapi3.Schema{schema}; len(all) > 0; all = all[1:] {
		s := all[0]
		for _, part := range slices.Concat(s.AllOf, s.OneOf) {
			all = append(all, part.Value)
		}
		if maps.Copy(fields, s.Properties); s.Items != nil {
			items = s.Items
		}
		isOpen = isOpen || s.AdditionalProperties != openapi3.AdditionalProperties{}
	}
	list, _ := value.([]any)
	for i := 0; i < len(list) && items != nil; i++ {
		err = errors.Join(err, checkFields(items.Value, list[i]))
	}
	object, _ := value.(map[string]any)
	for name, v := range object {
		if fields[name] != nil {
			err = errors.Join(err, checkFields(fields[name].Value, v))
		} else if !isOpen {
			err = errors.Join(err, fmt.Errorf("the field %s is not described", name))
		}
	}
	return err
}

// expectAllCalled fails for each described operation that has never succeeded.
func (a apiClient) expectAllCalled() {
	for path, item := range a.described.Paths.Map() {
		for method, op := range item.Operations() {
			if !a.succeeded[op] {
				a.t.Errorf("no step has called %s %s", method, path)
			}
		}
	}
}

// collect repeats a call with its next until it is done, and returns the bodies of its messages.
func (a apiClient) collect(line string) string {
	a.t.Helper()
	var bodies []string
	var page struct {
		Messages []struct{ Body string }
		Done     bool
		Next     string
	}
	for next := ""; next == "" || !page.Done && page.Next != ""; next = "&next=" + page.Next {
		must(a.t, json.Unmarshal([]byte(a.says(http.StatusOK, line+next)), &page))
		for _, m := range page.Messages {
			bodies = append(bodies, m.Body)
		}
	}
	return strings.Join(bodies, ",")
}
