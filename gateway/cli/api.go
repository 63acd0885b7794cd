package cli

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"flag"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strings"

	"github.com/polylog-broker/polylog/gateway/web/api"
	"github.com/polylog-broker/polylog/internal/printable"
)

// needsAdministrator is the last paragraph of the usage of the commands for users, vhosts and
// definitions.
const needsAdministrator = needsTag + "administrator."

const needsTag = needsLogin + "\nRequired user tag: "

type apiCall struct {
	name           string // as typed after polylog, such as "user add"
	arguments      string // argument names; the last may be optional, as [USER], or repeated, as [SETTING=VALUE]...
	summary, about string
	// shownArguments replaces arguments in errors, if an alias has its own names for them.
	shownArguments string
	// dashedPaths lets an argument begin with a dash if it contains a slash, as object names do.
	dashedPaths bool
	// define adds the command's own flags, and returns the command's action.
	define func(fs *flag.FlagSet) apiAction

	// A command without define forwards its flags and arguments as parameters, which the node
	// validates. Its route is in polylog.Commands, and it also accepts http.secret.
	flags map[string]string // flag descriptions by name; a flag without a `VALUE` is a switch
	// print writes the response as text. Its error fails the command, even with -json.
	print func(w io.Writer, answer []byte) error
	// perform, if set, replaces the one request and print.
	perform apiAction
	// columns lists the columns of a listing. With http.secret, the response has only these, wrapped
	// in an object.
	columns string
}

type apiAction func(r *apiRequest) error

// apiRequest is an apiCall with its parsed command line.
type apiRequest struct {
	Env
	ctx       context.Context
	node      nodeClient
	arguments []string // at least one per name; empty if the argument was omitted
	header    http.Header

	call   *apiCall
	query  url.Values // used by a command without define
	asJSON bool
}

func (c apiCall) command() Command {
	line := strings.TrimSpace("polylog " + c.name + " [flags] " + c.arguments)
	return Command{Name: c.name[strings.LastIndexByte(c.name, ' ')+1:], Summary: c.summary, Usage: line + "\n\n" + c.about, Run: c.run}
}

// apiGroup returns a command with these calls as subcommands. They require the given user tag.
func apiGroup(name, summary, tag string, calls func() []apiCall) Command {
	return Command{
		Name: name, Summary: summary, Usage: "polylog " + name + " COMMAND [flags] [ARGUMENTS]\n\n" + needsTag + tag + ".",
		Run: func(ctx context.Context, env Env, args []string) int {
			var table []Command
			for _, c := range calls() {
				table = append(table, c.command())
			}
			return Dispatch(ctx, env, table, args)
		},
	}
}

func (c apiCall) run(ctx context.Context, env Env, args []string) int {
	fs, r := env.Flags(), &apiRequest{Env: env, ctx: ctx, header: http.Header{}, call: &c, query: url.Values{}}
	r.node.addTo(fs)
	r.node.login.addTo(fs)
	define := c.define
	if define == nil {
		define = r.definePassing
	}
	act := define(fs)
	env.dashedPaths = c.dashedPaths
	given, code, ok := env.parseMixed(fs, args)
	if !ok {
		return code
	}
	names := strings.Fields(c.arguments)
	r.arguments = make([]string, len(names))
	// The error does not quote the arguments, because an extra one may be a password.
	tooMany := len(given) > len(names) && !strings.HasSuffix(c.arguments, "...")
	if tooMany || len(given) < len(names)-strings.Count(c.arguments, "[") {
		return env.Misused("takes %s", cmp.Or(c.shownArguments, c.arguments, "no arguments"))
	}
	r.arguments = append(r.arguments, given[copy(r.arguments, given):]...)
	if c.define == nil {
		passArguments(r.query, names, given)
	} else if len(given) > 0 && given[0] == "" {
		return env.Misused("%s is empty", strings.Trim(names[0], "[]"))
	}
	err := r.node.logIn(env)
	if err == nil {
		err = act(r)
	}
	if err != nil {
		return env.Failed(err)
	}
	return ExitOK
}

// withoutFlags is the define function of a command that has no flags of its own.
func withoutFlags(act apiAction) func(*flag.FlagSet) apiAction {
	return func(*flag.FlagSet) apiAction { return act }
}

func apiPath(parts ...string) string {
	escaped := make([]string, len(parts))
	for i, part := range parts {
		escaped[i] = url.PathEscape(part)
	}
	return api.Prefix + strings.Join(escaped, "/")
}

// send sends a request and returns the response. The body is nil, bytes, or a value for JSON.
func (r *apiRequest) send(method, path string, body any) (answer []byte, err error) {
	text, isText := body.([]byte)
	if body != nil && !isText {
		if text, err = json.Marshal(body); err != nil {
			return nil, err
		}
	}
	req, err := r.node.newRequest(r.ctx, method, path, bytes.NewReader(text))
	if err != nil {
		return nil, err
	}
	req.Header.Set("Content-Type", "application/json")
	for name, values := range r.header {
		req.Header[name] = values
	}
	res, err := r.node.do(req)
	if err == nil && res.Header.Get(api.WarningHeader) != "" {
		fmt.Fprintln(r.Stderr, "warning:", printable.Line(res.Header.Get(api.WarningHeader)))
	}
	return readAnswer(res, err)
}

// change sends a request, and prints a line if it succeeds.
func (r *apiRequest) change(method, path string, body any, done string) error {
	answer, err := r.send(method, path, body)
	if err != nil {
		return err
	}
	printEffects(r.Stderr, answer)
	if r.header.Get(dryRunHeader) != "" {
		done = "this was a dry run: nothing has changed"
	}
	return printLine(done)(r.Stdout, nil)
}

// listing adds the flag -json, and returns an action that prints a list as a table or as JSON. The
// JSON has only the fields of T.
func listing[T any](fs *flag.FlagSet, path func(*apiRequest) string, heading []any, row func(T) []any) apiAction {
	asJSON := fs.Bool("json", false, "print JSON")
	return func(r *apiRequest) error {
		answer, err := r.send(http.MethodGet, path(r), nil)
		if err != nil {
			return err
		}
		return decoded(func(w io.Writer, list *[]T) error {
			if *asJSON {
				return json.NewEncoder(w).Encode(list)
			}
			rows := [][]any{heading}
			for _, entry := range *list {
				rows = append(rows, row(entry))
			}
			return printRows(w, rows)
		})(r.Stdout, answer)
	}
}

// origin says where a user or vhost is defined.
type origin struct {
	InSettings bool `json:"in_settings"`
}

func (o origin) String() string {
	if o.InSettings {
		return "settings"
	}
	return "log"
}

// words formats a list as one table cell.
func words(list []string) string { return word(cmp.Or(strings.Join(list, ","), "-")) }
