package oldimage

import (
	"cmp"
	"fmt"
	"maps"
	"path"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

var (
	confAssignment = regexp.MustCompile(`^([^\s=#]+)\s*=\s*(?:'([^']*)'\s*(?:#.*)?$|([^#]*))`)
	confInclude    = regexp.MustCompile(`^include\s+([^\s=#]+)\s*(#.*)?$`)
	fileReference  = regexp.MustCompile(`^\$\(<\s*(.+)\)$`)
	reference      = regexp.MustCompile(`\$\([\w.-]+\)`)

	erlangStringOrComment = regexp.MustCompile(`"(?:[^"\\]|\\.)*"|%.*`)
	erlangDefinitions     = regexp.MustCompile(`load_definitions[\s,'\\]*"([^"\\]+)\\?"`)
	erlangText            = regexp.MustCompile(`(default_user|default_pass|default_vhost)[\s,']*<<"([^"]+)">>`)
	erlangList            = regexp.MustCompile(`\b(auth_backends|auth_mechanisms|loopback_users|default_user_tags|default_permissions|` +
		`tcp_listeners|ssl_listeners)[\s,'"]*\[((?:"[^"]*"|[^\]"])*)\]`)
	erlangItem     = regexp.MustCompile(`<<"([^"]*)">>|\{[^{}]*\}|[^,\s]+`)
	erlangLoopback = regexp.MustCompile(`\{\s*127(\s*,\s*\d+){3}\s*\}`)
	erlangAtom     = regexp.MustCompile(`<<"[^"]*">>|(\w+)(?:[\s,']*(?:(\[\s*\]|true\b|false\b)|<<"(guest)">>))?`)

	// erlangClosedPorts has the terms with which a port needs TLS or serves only the
	// loopback, and the assignment in rabbitmq.conf that has the same effect.
	erlangClosedPorts = []struct {
		term       *regexp.Regexp
		key, value string
	}{
		{regexp.MustCompile(`(?s)rabbitmq_management\b.*?(\bssl\s*,\s*true|ssl_config)`), "management.listener.ssl", "true"},
		{regexp.MustCompile(`(?s)rabbitmq_management\b.*?\bip\s*,\s*("127\.|"::1"|"localhost"|\{\s*127\b)`), "management.tcp.ip", "localhost"},
		{regexp.MustCompile(`(?s)rabbitmq_mqtt\b.*?(tcp_listeners[\s,]*\[\s*(\]|\{\s*("127\.|"::1"|"localhost"|\{\s*127\b))|ssl_listeners[^\]]*\b1883\b)`),
			"mqtt.listeners.tcp", "none"},
		{regexp.MustCompile(`NODE_IP_ADDRESS=["']?(127\.|::1\b|localhost\b)`), "listeners.tcp", "none"}, // in rabbitmq-env.conf
	}
	// erlangPlugins matches the sections in which MQTT and STOMP use the same keys for themselves.
	erlangPlugins = regexp.MustCompile(`(?s)rabbitmq_(mqtt|stomp)\b.*?(\{\s*rabbit\s*,|-rabbit\s|$)`)
)

type confLine struct {
	value, file string
	number      int
}

// readConf reads a file in the format of rabbitmq.conf, and the files that it includes.
func (r *RabbitMQ) readConf(f *File, includedBy ...string) {
	for i, line := range f.lines() {
		fail := func(format string, args ...any) {
			r.err = cmp.Or(r.err, fmt.Errorf("line %d of %s %w", i+1, f.Name, fmt.Errorf(format, args...)))
			r.unsupported = append(r.unsupported, unsupportedLine{f.Name, "", i + 1, true})
		}
		include, assignment := confInclude.FindStringSubmatch(line), confAssignment.FindStringSubmatch(line)
		switch {
		case line == "" || line[0] == '#':
		case include != nil:
			pattern := f.resolve(include[1])
			names := r.c.glob(pattern)
			if names == nil && !strings.ContainsAny(path.Base(pattern), "*?[") {
				names = []string{pattern}
			}
			for _, name := range names {
				if included := r.c.read(name); included.Err != nil {
					fail("includes a file that cannot be read: %w", included.Err)
				} else if name != f.Name && !slices.Contains(includedBy, name) {
					r.files = append(r.files, name)
					r.readConf(included, append(includedBy, f.Name)...)
				}
			}
		case assignment != nil:
			value := assignment[2] + strings.TrimSpace(assignment[3])
			if lower := strings.ToLower(value); (lower == "true" || lower == "false") && !strings.HasSuffix(assignment[1], "_pass") {
				value = lower
			} else if strings.HasSuffix(line, "=") && value == "" { // RabbitMQ cannot read this either
				r.unsupported = append(r.unsupported, unsupportedLine{f.Name, "", i + 1, true})
			}
			if m := fileReference.FindStringSubmatch(value); m != nil {
				secret := r.c.read(f.resolve(m[1]))
				if secret.Err != nil {
					fail("refers to a file that cannot be read: %w", secret.Err)
					continue
				}
				value = strings.TrimSuffix(strings.TrimSuffix(string(secret.Text), "\n"), "\r")
			}
			r.settings[assignment[1]] = confLine{value, f.Name, i + 1}
		default:
			r.unsupported = append(r.unsupported, unsupportedLine{f.Name, "", i + 1, true})
		}
	}
}

// resolve returns the path that a name in the file refers to.
func (f *File) resolve(name string) string {
	if path.IsAbs(name) {
		return path.Clean(name)
	}
	return path.Join(path.Dir(f.Name), name)
}

// substitute replaces each $(NAME) with the value of that key or variable. The old image may have
// set variables itself, so only a login with an unknown name is an error.
func (r *RabbitMQ) substitute() {
	for _, key := range slices.Sorted(maps.Keys(r.settings)) {
		l, isComplete := r.settings[key], true
		if strings.HasSuffix(l.file, ".config") {
			continue
		}
		l.value = reference.ReplaceAllStringFunc(l.value, func(ref string) string {
			name := ref[2 : len(ref)-1]
			value := cmp.Or(r.settings[name].value, r.c.Env[name])
			isComplete = isComplete && value != "" && !reference.MatchString(r.settings[name].value)
			return value
		})
		if !isComplete && (key == "default_user" || key == "default_pass") {
			l.value = ""
		}
		r.settings[key] = l
	}
}

// readErlang translates the terms about logins and listeners into the keys of rabbitmq.conf. Of the
// other terms, it only notes those that can restrict access.
func (r *RabbitMQ) readErlang(source, text string) {
	text = erlangStringOrComment.ReplaceAllStringFunc(text, func(s string) string {
		if s[0] == '%' {
			return ""
		}
		return s
	})
	rest, core := []byte(text), erlangPlugins.ReplaceAllStringFunc(text, blank)
	lineAt := func(offset int) int { return 1 + strings.Count(text[:offset], "\n") }
	take := func(pattern *regexp.Regexp, in string, use func(parts []string, set func(key, value string))) {
		for _, at := range pattern.FindAllStringIndex(in, -1) {
			term := in[at[0]:at[1]]
			use(pattern.FindStringSubmatch(term), func(key, value string) { r.settings[key] = confLine{value, source, lineAt(at[0])} })
			copy(rest[at[0]:], blank(term))
		}
	}
	take(erlangDefinitions, text, func(m []string, set func(string, string)) { set(definitionsKeys[0], m[1]) })
	take(erlangText, core, func(m []string, set func(string, string)) { set(m[1], m[2]) })
	take(erlangList, core, func(m []string, set func(string, string)) { r.setList(m[1], m[2], set) })
	for _, closed := range erlangClosedPorts {
		if at := closed.term.FindStringIndex(text); at != nil {
			r.settings[closed.key] = confLine{closed.value, source, lineAt(at[1])}
		}
	}
	// Paths and other strings are not keys. In arguments, however, quotes may surround whole terms.
	if strings.HasSuffix(source, ".config") {
		rest = erlangStringOrComment.ReplaceAllFunc(rest, func(s []byte) []byte {
			if string(s) == `"guest"` {
				return s
			}
			return []byte(blank(string(s)))
		})
	}
	for _, at := range erlangAtom.FindAllIndex(rest, -1) {
		if m := erlangAtom.FindStringSubmatch(string(rest[at[0]:at[1]])); CanRestrict(m[1], m[2]+m[3]) {
			r.unsupported = append(r.unsupported, unsupportedLine{source, m[1], lineAt(at[0]), true})
		}
	}
}

// blank returns as many spaces as the text has bytes, so that offsets stay valid.
func blank(text string) string { return strings.Repeat(" ", len(text)) }

// setList replaces the entries of a list with those of an Erlang term.
func (r *RabbitMQ) setList(name, items string, set func(key, value string)) {
	if kind, isListeners := strings.CutSuffix(name, "_listeners"); isListeners {
		name = "listeners." + kind
	}
	maps.DeleteFunc(r.settings, func(key string, _ confLine) bool { return key == name || strings.HasPrefix(key, name+".") })
	found := erlangItem.FindAllStringSubmatch(erlangLoopback.ReplaceAllString(items, `"localhost"`), -1)
	if found == nil {
		set(name, "none")
	}
	for i, m := range found {
		value := strings.NewReplacer(",", ":", " ", "", `"`, "", "'", "", "{", "", "}", "", "rabbit_auth_backend_", "").Replace(m[0])
		if strings.HasPrefix(m[0], `<<"`) {
			value = strings.ReplaceAll(m[1], `\\`, `\`)
		}
		switch name {
		case "loopback_users", "default_user_tags":
			set(name+"."+value, "true")
		case "default_permissions":
			set(name+"."+[]string{"configure", "write", "read"}[i%3], value)
		default:
			set(name+"."+strconv.Itoa(i+1), value)
		}
	}
}
