package cli

import (
	"flag"
	"fmt"
	"io"
	"net/http"
	"strings"

	"github.com/polylog-broker/polylog/gateway/management/polylog"
	"github.com/polylog-broker/polylog/internal/printable"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

var passwordImport = apiCall{
	name: "user import", arguments: "FILE", summary: "import users from a Mosquitto password file",
	about: "Imports the users and password hashes in FILE (- for standard input). The passwords of existing users\n" +
		"are replaced, except for users with tags. An invalid file changes nothing.\n" +
		"Use 'polylog permission import' to grant permissions.",
	define: withoutFlags(func(r *apiRequest) error {
		return r.importFile(http.MethodPost, apiPath("polylog", "mosquitto-users"), "user")
	}),
}

var aclCalls = []apiCall{
	{
		name: "permission import", arguments: "FILE", summary: "replace a vhost's MQTT rules with a Mosquitto ACL file",
		about: "Replaces all MQTT rules of a vhost with those in FILE (- for standard input). The rules apply immediately\n" +
			"to connected clients, including anonymous ones. An invalid file changes nothing.",
		define: onACL(func(r *apiRequest, path string) error { return r.importFile(http.MethodPut, path, "rule") }),
	},
	{
		name: "permission list-mqtt", summary: "print a vhost's MQTT rules", about: "Prints the rules in Mosquitto's ACL file format.",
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
		about: "Removes the rules. Anonymous clients and users with vhost permissions can then use every MQTT topic.",
		define: onACL(func(r *apiRequest, path string) error {
			return r.change(http.MethodDelete, path, nil, "cleared the MQTT rules")
		}),
	},
}

// onACL adds the flag -vhost, and passes the API path of that vhost's MQTT rules to the action.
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
