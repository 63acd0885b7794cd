package cli

import (
	"flag"
	"fmt"
	"net/http"

	"github.com/polylog-broker/polylog/gateway/web/api"
	"github.com/polylog-broker/polylog/internal/printable"
)

func vhostCommand() Command {
	return apiGroup("vhost", "manage virtual hosts", "administrator", vhostCalls)
}

func vhostCalls() []apiCall {
	return []apiCall{
		{
			name: "vhost list", summary: "list vhosts", define: listVhosts,
			about: "Lists the vhosts defined in the configuration and those added at runtime. Warns about vhosts\n" +
				"that were removed from the vhosts setting but still have data.",
		},
		{
			name: "vhost add", arguments: "VHOST", summary: "add a vhost, or replace its description", define: addVhost,
			about: "Adds a vhost. If your user was added at runtime, it gets full permissions in the vhost.\n" +
				"If the vhost exists, its description, tags and default queue type are replaced.",
		},
		{
			name: "vhost delete", arguments: "VHOST", summary: "delete a vhost and everything in it",
			about: "Closes a vhost's connections and deletes its permissions, queues, topics, exchanges, groups,\n" +
				"sessions and retained messages. Also deletes the data of a vhost\n" +
				"that was removed from the vhosts setting.",
			define: guarded(withoutFlags(func(r *apiRequest) error {
				return r.change(http.MethodDelete, apiPath("vhosts", r.arguments[0]), nil, "deleted vhost "+word(r.arguments[0]))
			})),
		},
		{
			name: "vhost protect", arguments: "VHOST", summary: "protect a vhost from deletion",
			about:  "Prevents a vhost from being deleted. Its queues and topics can still be deleted.",
			define: changeProtection(http.MethodPost, " is protected from deletion"),
		},
		{
			name: "vhost unprotect", arguments: "VHOST", summary: "remove a vhost's deletion protection",
			about: "Allows a protected vhost to be deleted again.", define: changeProtection(http.MethodDelete, " can be deleted"),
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
		// The call fails for users who are not administrators, and on older nodes.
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
		"description":        fs.String("description", "", "the description `TEXT`"),
		"tags":               fs.String("tags", "", "the vhost's comma-separated `TAGS`"),
		"default_queue_type": fs.String("default-queue-type", "classic", "the default `TYPE` of durable queues: classic, quorum or stream"),
	}
	return func(r *apiRequest) error {
		return r.change(http.MethodPut, apiPath("vhosts", r.arguments[0]), body, "the vhost "+word(r.arguments[0])+" is there")
	}
}
