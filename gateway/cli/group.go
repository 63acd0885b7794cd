package cli

import (
	"context"
	"flag"
	"fmt"
	"io"
	"maps"
	"net/http"
	"slices"

	"github.com/polylog-broker/polylog/gateway/management/polylog"
	"github.com/polylog-broker/polylog/internal/printable"
	"github.com/polylog-broker/polylog/viewlayer/queue"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

func groupCommand() Command {
	return Command{
		Name:    "group",
		Summary: "manage Kafka consumer groups and their offsets",
		Usage:   "polylog group COMMAND [flags] GROUP\n\n" + needsSecret + "\nThe delete command does not accept the secret.",
		Run: func(ctx context.Context, env Env, args []string) int {
			return Dispatch(ctx, env, groupCommands(), args)
		},
	}
}

func groupCommands() []Command {
	return []Command{
		apiCall{
			name: "group list", columns: "name,members,lag,missed",
			summary: "list consumer groups and their lag", print: decoded(printGroups),
			about: "Lists the groups in a vhost. Consumer lag is the number of records after the committed offset.",
		}.command(),
		apiCall{
			name: "group show", arguments: "GROUP", summary: "show a group's members and offsets", print: decoded(printGroup),
			about: "Shows a group's members, and its committed offset and lag in each partition.\n" +
				"Missed records were deleted before the group had read them.\n" +
				"For a share group, it also counts the records that are retrying, dead-lettered or parked.",
		}.command(),
		apiCall{
			name: "group set", arguments: "GROUP [SETTING=VALUE]...", summary: "change a group's settings", print: decoded(printGroupSettings),
			about: "Changes the settings of a group, which need not exist yet, and prints those that it has set.\n" +
				"They have Kafka's names, such as share.record.lock.duration.ms.",
			flags: map[string]string{"reset": "restore the default of this `SETTING`; may be repeated"},
		}.command(),
		apiCall{
			name: "group reset", arguments: "GROUP TOPIC", summary: "reset a group's committed offsets for a topic", print: decoded(printReset),
			about: "Sets the committed offsets of a group that has no members, creating the group if necessary.\n" +
				"An out-of-range offset is clamped to the start or end of the partition.",
			flags: map[string]string{
				"to":        "reset to this `PLACE`: earliest, latest, an offset, or a time such as 2026-01-31T08:00:00Z (required)",
				"partition": "reset only this partition `NUMBER`",
				"dry-run":   "show the new offsets without committing them",
			},
		}.command(),
		apiCall{
			name: "group redrive", arguments: "GROUP TOPIC", summary: "deliver a share group's dead-lettered records again", print: decoded(printGroupRedriven),
			about: "Delivers the dead-lettered and parked records of TOPIC again, to this share group alone.\n" +
				"Their delivery counts restart. The dead letters stay in the dead-letter topic.",
			flags: map[string]string{
				"count":   "redrive at most `N` records",
				"include": "with the `STATE` retrying, also end the delay of the records that wait for a retry",
			},
		}.command(),
		apiCall{
			name: "group delete", arguments: "GROUP", summary: "delete a group and its committed offsets", define: guarded(deleteGroup),
			about: "Deletes a group that has no members. This command does not accept http.secret.",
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
		rows = append(rows, []any{word(g.Name), g.Members, fmt.Sprint(g.Lag, missedText(g.Missed))})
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
			rows = append(rows, []any{word(t.Topic), i, offsetText(p.Committed), p.End, fmt.Sprint(p.Lag, missedText(p.Missed))})
		}
	}
	for _, t := range g.Topics {
		if f := t.ShareFailures; f != (queue.ShareFailures{}) {
			line := fmt.Sprintf("%s: %d retrying, %d dead-lettered, %d parked", word(t.Topic), f.Retrying, f.DeadLettered, f.Parked)
			if f.Blocker != "" {
				line += "; " + printable.Line(f.Blocker)
			}
			rows = append(rows, []any{line})
		}
	}
	return printRows(w, rows)
}

func printGroupSettings(w io.Writer, g *polylog.GroupSettings) error {
	rows := [][]any{{fmt.Sprintf("group %s: %s", word(g.Name), counted(len(g.Settings), "setting"))}}
	for _, name := range slices.Sorted(maps.Keys(g.Settings)) {
		rows = append(rows, []any{"  " + name + "=" + word(g.Settings[name])})
	}
	return printRows(w, rows)
}

func printGroupRedriven(w io.Writer, r *queue.ShareRedriven) error {
	rows := [][]any{{"redrove " + counted(int(r.Redriven), "record")}}
	if r.Gone > 0 {
		rows = append(rows, []any{"the topic no longer has " + counted(int(r.Gone), "failed record")})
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

func missedText(missed int64) string {
	if missed > 0 {
		return fmt.Sprintf(" (%d missed)", missed)
	}
	return ""
}

func offsetText(offset int64) string {
	if offset < 0 {
		return "-"
	}
	return fmt.Sprint(offset)
}
