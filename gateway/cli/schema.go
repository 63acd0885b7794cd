package cli

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"net/http"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"time"

	"github.com/polylog-broker/polylog/gateway/management/confluent"
	"github.com/polylog-broker/polylog/internal/printable"
	"github.com/polylog-broker/polylog/viewlayer/schema"
)

const aboutSchemaFile = "FILE is an Avro schema (.avsc), a JSON Schema (.json) or a .proto file, or - for standard input."

func schemaCommand() Command {
	return apiGroup("schema", "manage the schema registry", "management", func() []apiCall {
		return []apiCall{
			{name: "schema list", summary: "list subjects", about: "Lists the subjects in a vhost with their latest versions.", define: listSubjects},
			{
				name: "schema show", arguments: "SUBJECT [VERSION]", summary: "print a schema",
				about: "Prints a version of a subject, by default the latest.", define: showSchema,
			},
			{
				name: "schema add", arguments: "SUBJECT FILE", summary: "register a schema as the next version of a subject",
				about:  aboutSchemaFile + "\nThe subject for the values of topic T is T-value. Registering the same schema again has no effect.",
				define: addSchema,
			},
			{
				name: "schema check", arguments: "SUBJECT FILE", summary: "check whether a schema is compatible with a subject",
				about: aboutSchemaFile + "\nFails and prints the reasons if the schema is incompatible. Nothing is registered.", define: checkSchema,
			},
			{
				name: "schema invalid", arguments: "TOPIC", summary: "show messages that failed schema validation",
				about: "Prints the counts and the latest validation errors on one node since it started.", define: showInvalid,
			},
			{
				name: "schema level", arguments: "SUBJECT LEVEL", summary: "set a subject's compatibility level",
				about: "LEVEL is none, backward, forward, full, backward_transitive, forward_transitive or full_transitive.", define: setLevel,
			},
			{
				name: "schema delete", arguments: "SUBJECT [VERSION]", summary: "delete a subject, or one of its versions",
				about:  "Consumers can still fetch a deleted schema by ID, until you delete it again with -permanent.",
				define: deleteSchema,
			},
		}
	})
}

// registryPath adds the flag -vhost, and returns a function that builds a path in that vhost's
// registry.
func registryPath(fs *flag.FlagSet) func(parts ...string) string {
	vhost := vhostFlag(fs)
	return func(parts ...string) string {
		return apiPath(append([]string{"schemas", "vhosts", *vhost}, parts...)...)
	}
}

// exchange sends a request, and decodes its JSON response.
func (r *apiRequest) exchange(method, path string, body, answer any) error {
	text, err := r.send(method, path, body)
	if err != nil {
		return err
	}
	return json.Unmarshal(text, answer)
}

func listSubjects(fs *flag.FlagSet) apiAction {
	path := registryPath(fs)
	return listing(fs, func(*apiRequest) string { return path("summary") }, []any{"SUBJECT", "TYPE", "VERSION", "ID", "COMPATIBILITY"},
		func(s confluent.Summary) []any {
			return []any{word(s.Subject), word(string(s.Type)), s.Versions[len(s.Versions)-1], s.ID, word(string(s.Level))}
		})
}

func showSchema(fs *flag.FlagSet) apiAction {
	path, asJSON := registryPath(fs), fs.Bool("json", false, "print the registry's response, including the ID and references")
	return func(r *apiRequest) error {
		var d confluent.Document
		if err := r.exchange(http.MethodGet, path("subjects", r.arguments[0], "versions", cmp.Or(r.arguments[1], "latest")), nil, &d); err != nil {
			return err
		}
		if *asJSON {
			return json.NewEncoder(r.Stdout).Encode(d)
		}
		var indented bytes.Buffer
		if json.Indent(&indented, []byte(d.Schema), "", "  ") == nil {
			d.Schema = indented.String()
		}
		for line := range strings.Lines(d.Schema) {
			if _, err := fmt.Fprintln(r.Stdout, printable.Line(strings.ReplaceAll(strings.TrimSuffix(line, "\n"), "\t", "  "))); err != nil {
				return err
			}
		}
		return nil
	}
}

var referenceForm = regexp.MustCompile(`^([^=]+)=(.+?)(?::(\d+|latest))?$`)

// schemaFile adds the flags that describe a schema, and returns a function that reads the schema
// from the argument FILE.
func schemaFile(fs *flag.FlagSet) func(*apiRequest) (confluent.Document, error) {
	var d confluent.Document
	kind := fs.String("type", "", "the schema `TYPE`: avro, json or protobuf (default: detected from the file)")
	fs.Func("reference", "a schema reference, as `NAME=SUBJECT[:VERSION]`; may be repeated", func(text string) error {
		parts := referenceForm.FindStringSubmatch(text)
		if parts == nil {
			return errors.New("it must look like money.proto=money:2")
		}
		version, err := strconv.Atoi(parts[3])
		if err != nil {
			version = schema.Latest
		}
		d.References = append(d.References, schema.Reference{Name: parts[1], Subject: parts[2], Version: version})
		return nil
	})
	return func(r *apiRequest) (confluent.Document, error) {
		text, err := r.readText(r.arguments[1], 4*schema.TextMax)
		if err != nil {
			return d, err
		}
		if d.Schema, d.Type = string(text), schema.Type(strings.ToUpper(*kind)); d.Type == "" {
			d.Type, err = typeOfSchema(r.arguments[1], text)
		}
		return d, err
	}
}

// typeOfSchema detects a schema's type. It returns an error if the text is valid both as Avro and
// as JSON Schema, with different meanings.
func typeOfSchema(file string, text []byte) (schema.Type, error) {
	has := func(pattern string) bool { return regexp.MustCompile(pattern).Match(text) }
	isAvro := has(`"type"\s*:\s*"(record|enum|fixed)"`)
	switch extension := strings.ToLower(filepath.Ext(file)); {
	case extension == ".avsc":
		return schema.Avro, nil
	case extension == ".proto" || has(`(?m)^\s*((syntax|edition)\s*=|message\s+\w+\s*\{)`):
		return schema.Protobuf, nil
	case has(`"\$schema"\s*:`) || !isAvro && (extension == ".json" || has(`"type"\s*:\s*"object"|"properties"\s*:`)):
		return schema.JSON, nil
	case isAvro:
		return schema.Avro, nil
	}
	return "", errors.New("cannot detect the schema type; pass -type avro, json or protobuf")
}

func addSchema(fs *flag.FlagSet) apiAction {
	path, read := registryPath(fs), schemaFile(fs)
	return func(r *apiRequest) error {
		d, err := read(r)
		if err != nil {
			return err
		}
		if err := r.exchange(http.MethodPost, path("subjects", r.arguments[0], "versions"), d, &d); err != nil {
			return errors.New(printable.Line(err.Error()))
		}
		_, err = fmt.Fprintf(r.Stdout, "%s has the schema as version %d, with the id %d\n", word(r.arguments[0]), d.Version, d.ID)
		return err
	}
}

func checkSchema(fs *flag.FlagSet) apiAction {
	path, read := registryPath(fs), schemaFile(fs)
	return func(r *apiRequest) error {
		d, err := read(r)
		if err != nil {
			return err
		}
		var verdict struct{ Messages []string }
		if err := r.exchange(http.MethodPost, path("compatibility", "subjects", r.arguments[0], "versions")+"?verbose=true", d, &verdict); err != nil {
			return errors.New(printable.Line(err.Error()))
		}
		for _, problem := range verdict.Messages {
			fmt.Fprintln(r.Stdout, printable.Line(problem))
		}
		if len(verdict.Messages) > 0 {
			return errors.New("the schema is not compatible with " + word(r.arguments[0]))
		}
		return printLine("the schema is compatible with "+word(r.arguments[0]))(r.Stdout, nil)
	}
}

func showInvalid(fs *flag.FlagSet) apiAction {
	path, asJSON := registryPath(fs), fs.Bool("json", false, "print JSON, including the start of each body")
	return func(r *apiRequest) error {
		var invalid confluent.Invalid
		if err := r.exchange(http.MethodGet, path("invalid", r.arguments[0]), nil, &invalid); err != nil {
			return err
		}
		if *asJSON {
			return json.NewEncoder(r.Stdout).Encode(invalid)
		}
		_, err := fmt.Fprintf(r.Stdout, "%d refused, %d diverted, %d counted\n", invalid.Refused, invalid.Diverted, invalid.Counted)
		for _, m := range invalid.Recent {
			fmt.Fprintf(r.Stdout, "%s %s: %s\n", time.UnixMilli(m.Time).UTC().Format(time.RFC3339), m.Outcome, printable.Line(m.Reason))
		}
		if invalid.Since > 0 {
			fmt.Fprintln(r.Stdout, "counted at this node since", timeInUTC(invalid.Since))
		}
		return err
	}
}

func setLevel(fs *flag.FlagSet) apiAction {
	path := registryPath(fs)
	return func(r *apiRequest) error {
		level := strings.ToUpper(r.arguments[1])
		return r.change(http.MethodPut, path("config", r.arguments[0]), map[string]string{"compatibility": level},
			word(r.arguments[0])+" has the level "+word(level))
	}
}

func deleteSchema(fs *flag.FlagSet) apiAction {
	path, permanent := registryPath(fs), fs.Bool("permanent", false, "permanently remove deleted schemas; records that use them can no longer be decoded")
	return func(r *apiRequest) error {
		target, what := path("subjects", r.arguments[0]), "the subject "+word(r.arguments[0])
		if version := r.arguments[1]; version != "" {
			target, what = path("subjects", r.arguments[0], "versions", version), "version "+word(version)+" of "+what
		}
		return r.change(http.MethodDelete, target+"?permanent="+strconv.FormatBool(*permanent), nil, "deleted "+what)
	}
}
