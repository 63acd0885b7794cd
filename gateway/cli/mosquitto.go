package cli

import (
	"flag"
	"fmt"
	"io"
	"net/http"
	"strings"

	"github.com/polylog-broker/polylog/gateway/internal/api/polylog"
	"github.com/polylog-broker/polylog/gateway/internal/printable"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

var passwordImport = apiCall{
	name: "user import", arguments: "FILE", summary: "add the users of a password file of Mosquitto",
	about: "Adds the users of FILE, or with - of standard input, with their hashes. A user who exists gets the\n" +
		"file's password, unless it has tags. A wrong file changes nothing.\n" +
		"'polylog permission import' gives the users their rights.",
	define: withoutFlags(func(r *apiRequest) error {
		return r.importFile(http.MethodPost, apiPath("polylog", "mosquitto-users"), "user")
	}),
}

var aclCalls = []apiCall{
	{
		name: "permission import", arguments: "FILE", summary: "replace a vhost's MQTT rules with an ACL file of Mosquitto",
		about: "Replaces all MQTT rules of a vhost with those of FILE, or with - of standard input. They apply to\n" +
			"connected clients at once, and to anonymous ones too. A wrong file changes nothing.",
		define: onACL(func(r *apiRequest, path string) error { return r.importFile(http.MethodPut, path, "rule") }),
	},
	{
		name: "permission list-mqtt", summary: "print a vhost's MQTT rules", about: "Prints the rules as an ACL file of Mosquitto.",
		define: onACL(func(r *apiRequest, path string) error {
			answer, err := r.send(http.MethodGet, path, nil)
			if err != nil {
				return err
			}
			return decoded(printACL)(r.Stdout, answer)
		}),
	},
	{
		name: "permission clear-mqtt", summary: "remove a vhost's MQTT rules",
		about: "Removes the rules. Users with a permission, and anonymous clients, may use every MQTT topic again.",
		define: onACL(func(r *apiRequest, path string) error {
			return r.change(http.MethodDelete, path, nil, "cleared the MQTT rules")
		}),
	},
}

// onACL adds the flag -vhost, and gives the action the path of that vhost's MQTT rules.
func onACL(act func(r *apiRequest, path string) error) func(*flag.FlagSet) apiAction {
	return func(fs *flag.FlagSet) apiAction {
		vhost := fs.String("vhost", topic.DefaultNamespace, "the `VHOST`")
		return func(r *apiRequest) error { return act(r, apiPath("polylog", "mosquitto-acl", *vhost)) }
	}
}

func printACL(w io.Writer, acl *struct{ File string }) error {
	for line := range strings.Lines(acl.File) {
		if _, err := fmt.Fprintln(w, printable.Line(strings.TrimSuffix(line, "\n"))); err != nil {
			return err
		}
	}
	return nil
}

// importFile sends the file that the command names, and prints how many entries were imported.
func (r *apiRequest) importFile(method, path, entry string) error {
	text, err := r.readText(r.arguments[0], polylog.MosquittoFileMax)
	if err != nil {
		return err
	}
	var result struct {
		Imported int
		Warnings []string
	}
	answer, err := r.send(method, path, text)
	if err != nil {
		return err
	}
	if err := decode(answer, &result); err != nil {
		return err
	}
	for _, w := range result.Warnings {
		fmt.Fprintln(r.Stderr, "warning:", printable.Line(w))
	}
	return printLine("imported "+counted(result.Imported, entry))(r.Stdout, nil)
}
