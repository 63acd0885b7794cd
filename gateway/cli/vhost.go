package cli

import (
	"flag"
	"fmt"
	"net/http"

	"github.com/polylog-broker/polylog/gateway/internal/api"
	"github.com/polylog-broker/polylog/gateway/internal/printable"
)

func vhostCommand() Command {
	return apiGroup("vhost", "list, add and delete vhosts", "administrator", vhostCalls)
}

func vhostCalls() []apiCall {
	return []apiCall{
		{
			name: "vhost list", summary: "list the vhosts", define: listVhosts,
			about: "Lists the vhosts of the settings and of the log. A warning names each vhost that was taken out\n" +
				"of the setting vhosts, and still has data.",
		},
		{
			name: "vhost add", arguments: "VHOST", summary: "add a vhost, or replace its description", define: addVhost,
			about: "Adds a vhost, in which a caller who is a user of the log gets all rights.\nIf the vhost exists, its description, tags and default queue type are replaced.",
		},
		{
			name: "vhost delete", arguments: "VHOST", summary: "delete a vhost with all that is in it",
			about: "Closes a vhost's connections, and deletes its permissions, queues, topics, exchanges, groups,\n" +
				"sessions and retained messages, without asking. It also deletes the data of a vhost\n" +
				"that was taken out of the setting vhosts.",
			define: withoutFlags(func(r *apiRequest) error {
				return r.change(http.MethodDelete, apiPath("vhosts", r.arguments[0]), nil, "deleted vhost "+word(r.arguments[0]))
			}),
		},
		{
			name: "vhost protect", arguments: "VHOST", summary: "protect a vhost from deletion",
			about:  "Makes the deletion of a vhost fail. Its queues and topics can still be deleted.",
			define: changeProtection(http.MethodPost, " is protected from deletion"),
		},
		{
			name: "vhost unprotect", arguments: "VHOST", summary: "let a vhost be deleted again",
			about: "Ends a vhost's protection from deletion.", define: changeProtection(http.MethodDelete, " can be deleted"),
		},
	}
}

func changeProtection(method, result string) func(*flag.FlagSet) apiAction {
	return withoutFlags(func(r *apiRequest) error {
		return r.change(method, apiPath("vhosts", r.arguments[0], "deletion", "protection"), nil, "the vhost "+word(r.arguments[0])+result)
	})
}

func listVhosts(fs *flag.FlagSet) apiAction {
	type vhost struct {
		Name        string   `json:"name"`
		Description string   `json:"description"`
		Tags        []string `json:"tags"`
		QueueType   string   `json:"default_queue_type"`
		Messages    int64    `json:"messages"`
		Origin      origin   `json:"polylog"`
	}
	list := listing(fs, func(*apiRequest) string { return apiPath("vhosts") },
		[]any{"VHOST", "MESSAGES", "QUEUE TYPE", "DEFINED IN", "TAGS", "DESCRIPTION"},
		func(v vhost) []any {
			return []any{word(v.Name), v.Messages, word(v.QueueType), v.Origin, words(v.Tags), words([]string{v.Description})}
		})
	return func(r *apiRequest) error {
		if err := list(r); err != nil {
			return err
		}
		// The call fails for other users than administrators, and on nodes of earlier releases.
		var unserved []string
		if r.exchange(http.MethodGet, apiPath("polylog", "unserved-vhosts"), nil, &unserved) == nil {
			for _, name := range unserved {
				fmt.Fprintln(r.Stderr, "warning:", printable.Line(api.DescribeUnserved(name)))
			}
		}
		return nil
	}
}

func addVhost(fs *flag.FlagSet) apiAction {
	body := map[string]*string{
		"description":        fs.String("description", "", "a `TEXT` for people"),
		"tags":               fs.String("tags", "", "the vhost's `TAGS`, with commas between them"),
		"default_queue_type": fs.String("default-queue-type", "classic", "the `TYPE` of durable queues that name none: classic, quorum or stream"),
	}
	return func(r *apiRequest) error {
		return r.change(http.MethodPut, apiPath("vhosts", r.arguments[0]), body, "the vhost "+word(r.arguments[0])+" is there")
	}
}
