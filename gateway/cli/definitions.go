package cli

import (
	"bytes"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"net/http"
	"os"
	"strings"

	"github.com/polylog-broker/polylog/gateway/management/definitions"
	"github.com/polylog-broker/polylog/gateway/migration/importapi"
	"github.com/polylog-broker/polylog/internal/printable"
)

func importCommand() Command {
	return apiCall{
		name: "import", arguments: "FILE", summary: "import a definitions file of RabbitMQ or Polylog", define: guarded(importDefinitions),
		about: `Creates everything that FILE (- for standard input) defines.
An invalid file changes nothing. Existing queues, topics, exchanges and schemas are unchanged,
so the import is safe to repeat. It warns about each difference that affects applications, such as a
shovel that cannot run here. All other shovels and upstreams start. Exchanges of unsupported types are
skipped with their bindings, and the exit status is then 1.

` + needsAdministrator,
	}.command()
}

func exportCommand() Command {
	return apiCall{
		name: "export", arguments: "[FILE]", summary: "export definitions for Polylog or RabbitMQ", define: exportDefinitions,
		about: `Writes the broker's setup to FILE or standard output: vhosts, users with their password hashes and ACLs,
policies, limits, quotas, links, exchanges, queues, topics, bindings, topic and group settings, and schemas.
The export omits messages, offsets, sessions, cutovers, and users defined in the configuration.
Use 'polylog backup' for a full backup.

-rabbitmq omits, with warnings, everything that RabbitMQ 4.2 would reject. It also omits guest and
the user running the command, so that their RabbitMQ passwords stay unchanged.

` + needsAdministrator,
	}.command()
}

// definitionsPath adds the flag -vhost, and returns a function that builds the API path of the
// definitions.
func definitionsPath(fs *flag.FlagSet) func() string {
	vhost := fs.String("vhost", "", "only this `VHOST`, without users and permissions")
	return func() string { return apiPath("definitions", *vhost) }
}

func importDefinitions(fs *flag.FlagSet) apiAction {
	path := definitionsPath(fs)
	return func(r *apiRequest) error {
		dryRun := r.header.Get(dryRunHeader) != ""
		text, err := r.readText(r.arguments[0], definitions.FileMax)
		if err != nil {
			return err
		}
		answer, err := r.send(http.MethodPost, fmt.Sprintf("%s?leave=unserved&counts=true&dry_run=%t", path(), dryRun), text)
		var result importapi.Loaded
		if err == nil && len(answer) > 0 {
			err = decode(answer, &result)
		}
		if err != nil {
			return err
		}
		printEffects(r.Stderr, answer)
		for _, w := range result.Warnings {
			fmt.Fprintln(r.Stderr, "warning:", printable.Line(w))
		}
		var left []string
		for _, l := range result.Left {
			left = append(left, l.Object+": "+l.Reason)
		}
		done, warnings := "imported", len(result.Warnings)
		if dryRun {
			done = "nothing has changed; the file can be imported"
		}
		if result.Counts != nil { // older nodes do not report counts
			warnings = result.Counts.Warnings
		}
		if warnings > 0 {
			done += ", with " + counted(warnings, "warning")
		}
		if result.Counts != nil {
			fmt.Fprintln(r.Stdout, describeCreated(result.Counts.Created, dryRun))
		}
		if err := listLeft(r.Stderr, left, dryRun); err != nil {
			return err
		}
		return printLine(done)(r.Stdout, nil)
	}
}

func describeCreated(created map[string]int, dryRun bool) string {
	var counts []string
	for _, section := range []string{"vhosts", "users", "policies", "exchanges", "queues", "bindings"} {
		counts = append(counts, fmt.Sprint(section, " ", created[section]))
	}
	for _, section := range []string{"topics", "group settings", "schemas"} { // RabbitMQ's files have none
		if created[section] > 0 {
			counts = append(counts, fmt.Sprint(section, " ", created[section]))
		}
	}
	if dryRun {
		return "would create: " + strings.Join(counts, ", ")
	}
	return "created: " + strings.Join(counts, ", ")
}

func exportDefinitions(fs *flag.FlagSet) apiAction {
	path := definitionsPath(fs)
	rabbitMQ := fs.Bool("rabbitmq", false, "omit definitions that RabbitMQ 4.2 would reject")
	plugins := fs.String("plugins", "", "with -rabbitmq: keep definitions that need these comma-separated `PLUGINS`")
	return func(r *apiRequest) error {
		if *plugins != "" && !*rabbitMQ {
			return errors.New("-plugins needs -rabbitmq")
		}
		answer, err := r.send(http.MethodGet, path(), nil)
		warn := func(line string) { fmt.Fprintln(r.Stderr, "warning:", printable.Line(line)) }
		var file struct {
			LeftOut  []struct{ What string } `json:"polylog_left_out"`
			Warnings []struct{ What string } `json:"polylog_warnings"`
		}
		if err == nil {
			err = decode(answer, &file)
		}
		for _, left := range file.LeftOut {
			warn("the export leaves out " + left.What)
		}
		for _, warning := range file.Warnings {
			warn(warning.What)
		}
		var caller struct{ Name string }
		if err == nil && *rabbitMQ {
			var text []byte
			if text, err = r.send(http.MethodGet, apiPath("whoami"), nil); err == nil {
				err = decode(text, &caller)
			}
		}
		if err == nil && *rabbitMQ {
			answer, err = forRabbitMQ(answer, strings.Split(*plugins, ","), caller.Name, warn)
		}
		var text bytes.Buffer
		if err == nil {
			err = json.Indent(&text, answer, "", "  ")
		}
		if err != nil {
			return err
		}
		if text.Len() > definitions.FileMax { // the indentation must not make it too long to import
			text = *bytes.NewBuffer(answer)
		}
		if file := r.arguments[0]; file != "" && file != "-" {
			return os.WriteFile(file, text.Bytes(), 0o600)
		}
		_, err = text.WriteTo(r.Stdout)
		return err
	}
}
