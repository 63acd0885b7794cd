package oldimage

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
)

var (
	rabbitMQFolders = []string{"/etc/rabbitmq", "/bitnami/rabbitmq/conf", "/opt/bitnami/rabbitmq/etc/rabbitmq"}
	definitionsKeys = []string{"load_definitions", "management.load_definitions", "definitions.local.path"}

	erlangComment = regexp.MustCompile(`(?m)^\s*%.*`)
	shellComment  = regexp.MustCompile(`#.*`)
	pluginName    = regexp.MustCompile(`rabbitmq_\w+`)
	// harmlessRabbitMQ matches the assignments that Polylog applies, or that affect neither data nor
	// access.
	harmlessRabbitMQ = regexp.MustCompile(`^((log|prometheus|cluster_formation|tcp_listen_options|num_acceptors|raft|management_agent|deprecated_features)\.|` +
		`vm_memory|total_memory|disk_free|collect_statistics|cluster_|(heartbeat|channel_max|frame_max|handshake_timeout|hipe_compile)=|` +
		`(management\.)?load_definitions=|definitions\.(local\.|skip_|hashing\.|import_backend=local)|` +
		`default_(user|pass|vhost)=|default_(permissions\.|user_tags)|mqtt\.allow_anonymous=|loopback_users(=none$|\.[^<=]+=(true|false)$)|` +
		`auth_backends\.\w+=(rabbit_auth_backend_)?internal$|auth_mechanisms\.\w+=(PLAIN|AMQPLAIN|ANONYMOUS)$|listeners\.ssl=none$|` +
		`listeners\.tcp\.\w+=(0\.0\.0\.0:|:::)?5672$|management\.(tcp|listener)\.(port=15672|ssl=false|ip=0\.0\.0\.0)$)`)
)

// RabbitMQ is the configuration in RabbitMQ's variables and mounted files.
type RabbitMQ struct {
	// Variables name the files that were read.
	Variables []string

	c           Container
	settings    map[string]confLine
	unsupported unsupported
	files       []string // the files that were read
	err         error
}

// ReadRabbitMQ reads the files that RabbitMQ would read, in its order.
func (c Container) ReadRabbitMQ() *RabbitMQ {
	r := &RabbitMQ{c: c, settings: map[string]confLine{}}
	find := func(variable string, suffixes []string, usual ...string) []string {
		if c.Env[variable] == "" {
			return c.globRabbitMQ(usual...)
		}
		var found []string
		for _, suffix := range suffixes {
			found = append(found, c.glob(c.Env[variable]+suffix)...)
		}
		if found != nil {
			r.Variables = append(r.Variables, variable)
		}
		return found
	}
	files := slices.Concat(
		find("RABBITMQ_CONFIG_FILE", []string{"", ".conf", ".config"}, "rabbitmq.conf", "rabbitmq.config", "custom.conf"),
		find("RABBITMQ_CONFIG_FILES", []string{"", "/*.conf"}, "conf.d/*.conf"),
		find("RABBITMQ_ADVANCED_CONFIG_FILE", []string{"", ".config"}, "advanced.config"))
	for _, name := range files {
		switch f := c.read(name); {
		case f.Err != nil:
			r.unsupported = append(r.unsupported, unsupportedLine{file: name, restricts: true})
		case strings.HasSuffix(name, ".config"):
			r.readErlang(name, strings.Join(f.lines(), "\n"))
		default:
			r.files = append(r.files, name)
			r.readConf(f)
		}
	}
	r.substitute()
	for _, name := range c.globRabbitMQ("rabbitmq-env.conf") { // this file can name other files, and add arguments
		f := c.read(name)
		if f.Err != nil {
			r.unsupported = append(r.unsupported, unsupportedLine{file: name, restricts: true})
		}
		r.readErlang(name, shellComment.ReplaceAllString(strings.Join(f.lines(), "\n"), ""))
	}
	for _, name := range []string{"RABBITMQ_SERVER_ERL_ARGS", "RABBITMQ_SERVER_ADDITIONAL_ERL_ARGS", "RABBITMQ_SERVER_START_ARGS"} {
		r.readErlang(name, c.Env[name])
	}
	lacksPlain := r.lacking("auth_mechanisms", "PLAIN") != ""
	for _, key := range r.under("") {
		l := r.settings[key]
		// Another mechanism next to PLAIN only widens access.
		if isMechanism := strings.HasPrefix(key, "auth_mechanisms"); isMechanism && lacksPlain || !harmlessRabbitMQ.MatchString(key+"="+l.value) {
			r.unsupported = append(r.unsupported, unsupportedLine{l.file, key, l.number, CanRestrict(key, l.value) && (!isMechanism || lacksPlain)})
		}
	}
	return r
}

// globRabbitMQ returns the files in RabbitMQ's folders that match the patterns.
func (c Container) globRabbitMQ(patterns ...string) (names []string) {
	for _, folder := range rabbitMQFolders {
		for _, pattern := range patterns {
			names = append(names, c.glob(folder+"/"+pattern)...)
		}
	}
	return names
}

// Get returns the value of a key in the files. It is empty if the key is not set.
func (r *RabbitMQ) Get(key string) Setting {
	if l, isSet := r.settings[key]; isSet {
		return Setting{l.value, key + " in " + l.file}
	}
	return Setting{}
}

// place returns the file and line that set a key.
func (r *RabbitMQ) place(key string) string {
	return fmt.Sprintf("%s in line %d of %s", key, r.settings[key].number, r.settings[key].file)
}

// Plugins returns the names in a mounted enabled_plugins file.
func (r *RabbitMQ) Plugins() (names []string) {
	for _, name := range r.c.globRabbitMQ("enabled_plugins") {
		names = append(names, pluginName.FindAllString(erlangComment.ReplaceAllString(string(r.c.read(name).Text), ""), -1)...)
	}
	return names
}

func (r *RabbitMQ) DefinedUsers() []string { return slices.Sorted(maps.Keys(r.definedUsers())) }

func (r *RabbitMQ) DefinesAdministrator(name string) bool { return r.definedUsers()[name] }

// definedUsers says for each user in the definitions whether it is an administrator.
func (r *RabbitMQ) definedUsers() map[string]bool {
	users := map[string]bool{}
	for _, f := range r.Definitions() {
		var file struct {
			Users []struct {
				Name string
				Tags json.RawMessage // a list or a string
			}
		}
		_ = json.Unmarshal(f.Text, &file) // the import reports an invalid file
		for _, u := range file.Users {
			users[u.Name] = bytes.Contains(u.Tags, []byte("administrator"))
		}
	}
	return users
}

// SkipsDefaultUser reports whether RabbitMQ created only the users of its definitions.
func (r *RabbitMQ) SkipsDefaultUser() bool {
	return r.namedDefinitions() != "" && r.DefinedUsers() != nil
}

// Replaces reports whether RabbitMQ took a user from the definitions that its settings name.
func (r *RabbitMQ) Replaces(user string) bool {
	return r.namedDefinitions() != "" && slices.Contains(r.DefinedUsers(), user)
}

func (r *RabbitMQ) namedDefinitions() string {
	for _, key := range definitionsKeys {
		if name := r.settings[key].value; name != "" {
			return name
		}
	}
	if slices.Contains([]string{"yes", "true", "1"}, strings.ToLower(r.c.Env["RABBITMQ_LOAD_DEFINITIONS"])) {
		return cmp.Or(r.c.Env["RABBITMQ_DEFINITIONS_FILE"], "/app/load_definition.json")
	}
	return ""
}

// Definitions returns the definitions files in the order of their import.
func (r *RabbitMQ) Definitions() (files []*File) {
	names := r.c.glob("/etc/rabbitmq/definitions.json")
	if name := r.namedDefinitions(); name != "" {
		if names = r.c.glob(name + "/*.json"); names == nil {
			names = []string{name}
		}
	}
	for _, name := range names {
		files = append(files, r.c.read(name))
	}
	return files
}

// Restrictions describes the lines and files that can restrict access, but are not understood.
func (r *RabbitMQ) Restrictions() []string { return r.unsupported.describe(true) }

// Ignored describes the other keys and files that have no effect, given the definitions in use.
func (r *RabbitMQ) Ignored(definitions []string) []string {
	ignored := r.unsupported.describe(false)
	for _, name := range r.c.globRabbitMQ("*.conf", "conf.d/*.conf", "*.config", "*.json") {
		if !slices.Contains(r.files, name) && !slices.Contains(definitions, name) {
			ignored = append(ignored, "the file "+name+" is not applied")
		}
	}
	return ignored
}
