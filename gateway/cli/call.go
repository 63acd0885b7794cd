package cli

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"flag"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/url"
	"path"
	"strings"

	"github.com/polylog-broker/polylog/gateway/internal/printable"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// needsSecret ends the usage of the commands that are made of nodeCalls.
const needsSecret = needsLogin + `
In place of a login, the node's http.secret gives all rights: -secret, or $POLYLOG_HTTP_SECRET.`

// nodeCall is a command that passes its flags and arguments to an HTTP call, which checks them.
type nodeCall struct {
	route string // for http.secret, such as /queue/peek; its last part names the command
	// api is the route for a login, as a method and a path below /api/polylog/. The path's wildcards
	// name parameters.
	api string
	// list is the field that has the list in the answer of route. The answer of api is only the list.
	list string
	// arguments names the parameters that are given without a flag. The last one may be optional,
	// as [KEY], or repeated, as [SETTING=VALUE]...
	arguments      string
	summary, about string
	flags          map[string]string // their descriptions by name; one without a `VALUE` is a switch
	// print writes an answer for people. Its error fails the command, with -json too.
	print func(w io.Writer, answer []byte) error
	// perform, if set, replaces the one request and print.
	perform func(ctx context.Context, r *request) error
}

// request is a nodeCall whose command line has been read.
type request struct {
	Env
	node   nodeClient
	call   *nodeCall
	query  url.Values
	asJSON bool
}

func (r *request) ask(ctx context.Context) ([]byte, error) {
	if r.node.login.user == "" && !r.node.login.isToken {
		return r.node.ask(ctx, http.MethodPost, r.call.route+"?"+r.query.Encode())
	}
	method, target, err := r.apiTarget()
	if err != nil {
		return nil, err
	}
	answer, err := r.node.ask(ctx, method, target)
	if err != nil || r.call.list == "" {
		return answer, err
	}
	answer, err = json.Marshal(map[string]json.RawMessage{r.call.list: answer})
	return append(answer, '\n'), err
}

// apiTarget moves the parameters that the route's wildcards name from the query into the path.
func (r *request) apiTarget() (method, target string, err error) {
	method, pattern, _ := strings.Cut(r.call.api, " ")
	pattern, fixed, _ := strings.Cut(pattern, "?")
	query, _ := url.ParseQuery(fixed) // a constant
	query.Set("vhost", topic.DefaultNamespace)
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

func (c nodeCall) command() Command {
	line := strings.TrimSpace("polylog" + strings.ReplaceAll(c.route, "/", " ") + " [flags] " + c.arguments)
	return Command{Name: path.Base(c.route), Summary: c.summary, Usage: line + "\n\n" + c.about, Run: c.run}
}

func (c nodeCall) run(ctx context.Context, env Env, args []string) int {
	fs, r := env.Flags(), &request{Env: env, call: &c, query: url.Values{}}
	r.node.addTo(fs)
	r.node.addSecretTo(fs, "http.secret")
	r.node.login.addTo(fs)
	fs.BoolVar(&r.asJSON, "json", false, "print JSON")
	passOn(fs, r.query, "vhost", "the `VHOST` (default /)")
	for name, usage := range c.flags {
		passOn(fs, r.query, name, usage)
	}
	arguments, code, ok := env.parseMixed(fs, args)
	if !ok {
		return code
	}
	if !c.passArguments(r.query, arguments) {
		return env.Misused("takes %s", cmp.Or(c.arguments, "no arguments"))
	}
	if err := r.node.logIn(env); err != nil {
		return env.Failed(err)
	}
	perform := c.perform
	if perform == nil {
		perform = c.askAndPrint
	}
	if err := perform(ctx, r); err != nil {
		return env.Failed(err)
	}
	return ExitOK
}

// passArguments adds the arguments to the query, and reports whether their number is right.
func (c nodeCall) passArguments(query url.Values, arguments []string) bool {
	for _, word := range strings.Fields(c.arguments) {
		name, _, _ := strings.Cut(strings.ToLower(strings.Trim(word, "[].")), "=")
		n := min(len(arguments), 1)
		if strings.HasSuffix(word, "...") {
			n = len(arguments)
		}
		if n == 0 && word[0] != '[' {
			return false
		}
		query[name], arguments = arguments[:n], arguments[n:]
	}
	return len(arguments) == 0
}

func (c nodeCall) askAndPrint(ctx context.Context, r *request) error {
	answer, err := r.ask(ctx)
	if err != nil {
		return err
	}
	defer printWarnings(r.Stderr, answer)
	out := r.Stdout
	if r.asJSON {
		_, err = out.Write(answer)
		out = io.Discard
	}
	return cmp.Or(err, c.print(out, answer))
}

// printWarnings prints the warnings of an answer, if it is an object that has some.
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

// decoded turns a function that prints a value into one that prints an answer.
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
