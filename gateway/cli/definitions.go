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
		name: "import", arguments: "FILE", summary: "load a definitions file of RabbitMQ", define: importDefinitions,
		about: `Creates the vhosts, users, permissions, policies, limits, exchanges, queues and bindings of FILE, or
with - of standard input. A wrong file changes nothing. Queues and exchanges that exist stay as they
are, so it can be run again. A warning names each difference that an application would meet, such as a
shovel that cannot run here. All other shovels and upstreams start. An exchange of a type that is not supported is left
out with its bindings, and the status is then 1.

` + needsAdministrator,
	}.command()
}

func exportCommand() Command {
	return apiCall{
		name: "export", arguments: "[FILE]", summary: "write a definitions file, also for RabbitMQ", define: exportDefinitions,
		about: `Writes vhosts, users, permissions, policies, limits, parameters, exchanges, queues and bindings to FILE,
or to standard output. The users come with the hashes of their passwords, their SCRAM credentials, their ACLs
and their MQTT rules. Messages, topics that Kafka or MQTT made, and the users of the settings are left out:
'polylog backup' copies the whole log.

With -rabbitmq the file has only what RabbitMQ 4.2 takes, and a warning names all that is left out for that.
It also lacks guest and the user who runs the command, whose passwords here must not replace those there.

` + needsAdministrator,
	}.command()
}

// definitionsPath adds the flag -vhost, and returns what gives the path of the definitions.
func definitionsPath(fs *flag.FlagSet) func() string {
	vhost := fs.String("vhost", "", "only the policies, limits, exchanges, queues and bindings of this `VHOST`")
	return func() string { return apiPath("definitions", *vhost) }
}

func importDefinitions(fs *flag.FlagSet) apiAction {
	path, dryRun := definitionsPath(fs), fs.Bool("dry-run", false, "check the file and show the warnings, and change nothing")
	return func(r *apiRequest) error {
		text, err := r.readText(r.arguments[0], definitions.FileMax)
		if err != nil {
			return err
		}
		answer, err := r.send(http.MethodPost, fmt.Sprintf("%s?leave=unserved&dry_run=%t", path(), *dryRun), text)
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
		if err := listLeft(r.Stderr, left, *dryRun); err != nil {
			return err
		}
		done := "imported"
		if *dryRun {
			done = "nothing has changed; the file can be imported"
		}
		if n := len(result.Warnings); n > 0 {
			done += ", with " + counted(n, "warning")
		}
		return printLine(done)(r.Stdout, nil)
	}
}

func exportDefinitions(fs *flag.FlagSet) apiAction {
	path := definitionsPath(fs)
	rabbitMQ := fs.Bool("rabbitmq", false, "leave out what RabbitMQ 4.2 would refuse")
	plugins := fs.String("plugins", "", "with -rabbitmq: keep what these `PLUGINS` support, with commas between them")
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
