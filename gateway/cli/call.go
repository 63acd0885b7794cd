package cli

import (
	"bytes"
	"cmp"
	"encoding/json"
	"flag"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/url"
	"strings"

	"github.com/polylog-broker/polylog/gateway/management/polylog"
	"github.com/polylog-broker/polylog/internal/printable"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// needsSecret is the last paragraph of the usage of the commands that also accept http.secret.
const needsSecret = needsLogin + `
Alternatively, pass the node's http.secret with -secret or $POLYLOG_HTTP_SECRET for full access.`

// definePassing is the define function of a command that forwards its arguments to the node.
func (r *apiRequest) definePassing(fs *flag.FlagSet) apiAction {
	r.node.addSecretTo(fs, "http.secret")
	fs.BoolVar(&r.asJSON, "json", false, "print JSON")
	passOn(fs, r.query, "vhost", "the `VHOST` (default /)")
	for name, usage := range r.call.flags {
		passOn(fs, r.query, name, usage)
	}
	if r.call.perform != nil {
		return r.call.perform
	}
	return askAndPrint
}

// passArguments adds each argument to the query, under its name in lower case.
func passArguments(query url.Values, names, given []string) {
	for i, value := range given {
		name, _, _ := strings.Cut(strings.Trim(names[min(i, len(names)-1)], "[]."), "=")
		query.Add(strings.ToLower(name), value)
	}
}

// ask sends the query. With http.secret it uses the command's own path, and with a login its API
// route.
func (r *apiRequest) ask() ([]byte, error) {
	command := "/" + strings.ReplaceAll(r.call.name, " ", "/")
	if r.node.login.user == "" && !r.node.login.isToken {
		return r.node.ask(r.ctx, http.MethodPost, command+"?"+r.query.Encode())
	}
	method, target, err := r.apiTarget(polylog.Commands[command])
	if err != nil {
		return nil, err
	}
	answer, err := r.node.ask(r.ctx, method, target)
	if err != nil || r.call.columns == "" {
		return answer, err
	}
	answer, err = json.Marshal(map[string]json.RawMessage{strings.Fields(r.call.name)[0] + "s": answer})
	return append(answer, '\n'), err
}

// apiTarget moves the parameters that match the route's wildcards from the query into the path.
func (r *apiRequest) apiTarget(route string) (method, target string, err error) {
	method, pattern, _ := strings.Cut(route, " ")
	query := url.Values{"vhost": {topic.DefaultNamespace}}
	if r.call.columns != "" {
		query.Set("columns", r.call.columns)
	}
	maps.Copy(query, r.query)
	parts := strings.Split("polylog/"+pattern, "/")
	for i, part := range parts {
		if name := strings.Trim(part, "{}"); name != part {
			if parts[i] = query.Get(name); parts[i] == "" {
				return "", "", fmt.Errorf("'%s' is empty", name)
			}
			query.Del(name)
		}
	}
	return method, apiPath(parts...) + "?" + query.Encode(), nil
}

func askAndPrint(r *apiRequest) error {
	answer, err := r.ask()
	if err != nil {
		return err
	}
	printEffects(r.Stderr, answer)
	defer printWarnings(r.Stderr, answer)
	out := r.Stdout
	if r.asJSON {
		_, err = out.Write(answer)
		out = io.Discard
	}
	return cmp.Or(err, r.call.print(out, answer))
}

// printWarnings prints the warnings in a response, if there are any.
func printWarnings(w io.Writer, answer []byte) {
	var a struct{ Warnings []string }
	if json.Unmarshal(answer, &a) == nil {
		for _, line := range a.Warnings {
			fmt.Fprintln(w, "warning:", printable.Line(line))
		}
	}
}

// passOn adds a flag that sets the query's parameter of the same name. A flag whose usage says
// "may be repeated" adds a value each time.
func passOn(fs *flag.FlagSet, query url.Values, name, usage string) {
	define, set := fs.Func, query.Set
	if !strings.Contains(usage, "`") {
		define = fs.BoolFunc
	}
	if strings.Contains(usage, "may be repeated") {
		set = query.Add
	}
	define(name, usage, func(value string) error {
		set(name, value)
		return nil
	})
}

func printLine(line string) func(io.Writer, []byte) error {
	return func(w io.Writer, _ []byte) error {
		_, err := fmt.Fprintln(w, line)
		return err
	}
}

// decoded turns a function that prints a value into one that prints a JSON response.
func decoded[T any](print func(io.Writer, *T) error) func(io.Writer, []byte) error {
	return func(w io.Writer, answer []byte) error {
		var v T
		if err := decode(answer, &v); err != nil {
			return err
		}
		return print(w, &v)
	}
}

func decode(answer []byte, v any) error {
	decoder := json.NewDecoder(bytes.NewReader(answer))
	decoder.UseNumber() // a float would round 64-bit headers
	return decoder.Decode(v)
}
