package cli

import (
	"context"
	"flag"
	"fmt"
	"io"
	"net/http"

	"github.com/polylog-broker/polylog/gateway/internal/api/polylog"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

func groupCommand() Command {
	return Command{
		Name:    "group",
		Summary: "list, show and delete Kafka's consumer groups, and reset their offsets",
		Usage:   "polylog group COMMAND [flags] GROUP\n\n" + needsSecret + "\nBut delete needs a login.",
		Run: func(ctx context.Context, env Env, args []string) int {
			return Dispatch(ctx, env, groupCommands(), args)
		},
	}
}

func groupCommands() []Command {
	return []Command{
		apiCall{
			name: "group list", columns: "name,members,lag",
			summary: "list the groups with their lag", print: decoded(printGroups),
			about: "Lists the groups of a vhost. The lag is the number of records that a group has not committed.",
		}.command(),
		apiCall{
			name: "group show", arguments: "GROUP", summary: "show a group's members and offsets", print: decoded(printGroup),
			about: "Shows a group's members, and how far it has read each partition.",
		}.command(),
		apiCall{
			name: "group reset", arguments: "GROUP TOPIC", summary: "set a group's offsets in a topic", print: decoded(printReset),
			about: "Sets the offsets of a group that has no members, and creates the group if necessary.\n" +
				"An offset outside a partition becomes the partition's start or end.",
			flags: map[string]string{
				"to":        "the `PLACE`: earliest, latest, an offset, or a time such as 2026-01-31T08:00:00Z (required)",
				"partition": "change only the partition of this `NUMBER`",
				"dry-run":   "show the new offsets and change nothing",
			},
		}.command(),
		apiCall{
			name: "group delete", arguments: "GROUP", summary: "delete a group with its offsets", define: deleteGroup,
			about: "Deletes a group that has no members. It needs a login, and takes no http.secret.",
		}.command(),
	}
}

func deleteGroup(fs *flag.FlagSet) apiAction {
	vhost := fs.String("vhost", topic.DefaultNamespace, "the `VHOST`")
	return func(r *apiRequest) error {
		return r.change(http.MethodDelete, apiPath("polylog", "groups", *vhost, r.arguments[0]), nil, "deleted group "+word(r.arguments[0]))
	}
}

func printGroups(w io.Writer, list *polylog.Groups) error {
	rows := [][]any{{"GROUP", "MEMBERS", "LAG"}}
	for _, g := range list.Groups {
		rows = append(rows, []any{word(g.Name), g.Members, g.Lag})
	}
	return printRows(w, rows)
}

func printGroup(w io.Writer, g *polylog.Group) error {
	kind := "group"
	if g.Type == "share" || g.Type == "consumer" {
		kind = g.Type + " group"
	}
	rows := [][]any{{fmt.Sprintf("%s %s: %s", kind, word(g.Name), counted(len(g.Members), "member"))}}
	for _, m := range g.Members {
		rows = append(rows, []any{fmt.Sprintf("  %s at %s", word(m.ClientID), word(m.Host))})
	}
	rows = append(rows, []any{"TOPIC", "PARTITION", "COMMITTED", "END", "LAG"})
	for _, t := range g.Topics {
		for i, p := range t.Partitions {
			rows = append(rows, []any{word(t.Topic), i, offsetText(p.Committed), p.End, p.Lag})
		}
	}
	return printRows(w, rows)
}

func printReset(w io.Writer, r *polylog.Reset) error {
	rows := [][]any{{"PARTITION", "BEFORE", "AFTER", "LAG"}}
	for i, p := range r.After.Partitions {
		rows = append(rows, []any{i, offsetText(r.Before.Partitions[i].Committed), offsetText(p.Committed), p.Lag})
	}
	if r.DryRun {
		rows = append(rows, []any{"this was a dry run: nothing has changed"})
	}
	return printRows(w, rows)
}

func offsetText(offset int64) string {
	if offset < 0 {
		return "-"
	}
	return fmt.Sprint(offset)
}
