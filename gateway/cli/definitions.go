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

	"github.com/polylog-broker/polylog/gateway/internal/definitions"
	"github.com/polylog-broker/polylog/gateway/internal/importapi"
	"github.com/polylog-broker/polylog/gateway/internal/printable"
)

func importCommand() Command {
	return apiCall{
		name: "import", arguments: "FILE", summary: "import a RabbitMQ definitions file", define: importDefinitions,
		about: `Creates the vhosts, users, permissions, policies, limits, exchanges, queues and bindings in FILE
(- for standard input). An invalid file changes nothing. Existing queues and exchanges are unchanged,
so the import is safe to repeat. It warns about each difference that affects applications, such as a
shovel that cannot run here. All other shovels and upstreams start. Exchanges of unsupported types are
skipped with their bindings, and the exit status is then 1.

` + needsAdministrator,
	}.command()
}

func exportCommand() Command {
	return apiCall{
		name: "export", arguments: "[FILE]", summary: "export definitions for Polylog or RabbitMQ", define: exportDefinitions,
		about: `Writes vhosts, users, permissions, policies, limits, parameters, exchanges, queues and bindings to FILE
or standard output. Users include password hashes, SCRAM credentials, ACLs and MQTT rules.
The export omits messages, topics created through Kafka or MQTT, and users defined in the configuration.
Use 'polylog backup' for a full backup.

-rabbitmq omits, with warnings, everything that RabbitMQ 4.2 would reject. It also omits guest and
the user running the command, so that their RabbitMQ passwords stay unchanged.

` + needsAdministrator,
	}.command()
}

// definitionsPath adds the flag -vhost, and returns a function that builds the API path of the
// definitions.
func definitionsPath(fs *flag.FlagSet) func() string {
	vhost := fs.String("vhost", "", "only the policies, limits, exchanges, queues and bindings of this `VHOST`")
	return func() string { return apiPath("definitions", *vhost) }
}

func importDefinitions(fs *flag.FlagSet) apiAction {
	path, dryRun := definitionsPath(fs), fs.Bool("dry-run", false, "validate the file and show warnings, without importing it")
	return func(r *apiRequest) error {
		text, err := r.readText(r.arguments[0], definitions.FileMax)
		if err != nil {
			return err
		}
		answer, err := r.send(http.MethodPost, fmt.Sprintf("%s?leave=unserved&counts=true&dry_run=%t", path(), *dryRun), text)
		var result importapi.Loaded
		if err == nil && len(answer) > 0 {
			err = decode(answer, &result)
		}
		if err != nil {
			return err
		}
		for _, w := range result.Warnings {
			fmt.Fprintln(r.Stderr, "warning:", printable.Line(w))
		}
		var left []string
		for _, l := range result.Left {
			left = append(left, l.Object+": "+l.Reason)
		}
		done, warnings := "imported", len(result.Warnings)
		if *dryRun {
			done = "nothing has changed; the file can be imported"
		}
		if result.Counts != nil { // older nodes do not report counts
			warnings = result.Counts.Warnings
		}
		if warnings > 0 {
			done += ", with " + counted(warnings, "warning")
		}
		if result.Counts != nil {
			fmt.Fprintln(r.Stdout, describeCreated(result.Counts.Created, *dryRun))
		}
		if err := listLeft(r.Stderr, left, *dryRun); err != nil {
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
		if file := r.arguments[0]; file != "" && file != "-" {
			return os.WriteFile(file, text.Bytes(), 0o600)
		}
		_, err = text.WriteTo(r.Stdout)
		return err
	}
}
