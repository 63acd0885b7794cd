package oldimage

import (
	"cmp"
	"errors"
	"fmt"
	"path"
	"regexp"
	"slices"
	"strings"
)

var (
	// harmlessMosquitto matches the lines that affect neither data nor access.
	harmlessMosquitto = regexp.MustCompile(`^(persistence|autosave_|log_|connection_messages |pid_file |user |sys_interval |` +
		`set_tcp_nodelay |socket_domain |max_(inflight|queued)_|protocol mqtt$|(require_certificate|use_\w+_as_username) false$|` +
		`plugin_use |auth_plugin_deny_special_chars |(listener|port) 1883( 0\.0\.0\.0)?$)`)
	// mosquittoOption also accepts '=', so that this common mistake hides no requirement to log in.
	mosquittoOption = regexp.MustCompile(`^(\w+)[\s\pZ=]+([^\s\pZ\pC=].*)`)
	pluginOptions   = []string{"plugin", "auth_plugin", "global_plugin", "plugin_load"}
	// knownPlugin matches the plugins that only read a password or ACL file, or store sessions.
	knownPlugin = regexp.MustCompile(`\bmosquitto_(password_file|acl_file|persist_sqlite)\.so$`)
	// listenerLimits lists the options with which a listener requires more than a password.
	listenerLimits = []string{"certfile", "keyfile", "psk_hint", "require_certificate", "use_identity_as_username", "use_subject_as_username", "mount_point"}
)

// Mosquitto is the configuration in a mounted mosquitto.conf.
type Mosquitto struct {
	// LoginSource is the setting that requires a login, and AnonymousSource the one that allows
	// anonymous clients. Either may be empty.
	LoginSource, AnonymousSource string
	// Passwords and ACL may be nil.
	Passwords, ACL *File

	unsupported unsupported
	dataPath    string
	plugin      string // the known plugin that the following plugin options belong to
	hasPlugin   bool   // an unknown plugin is configured
	prefixes    string // the file and line of clientid_prefixes

	isPerListener   bool
	allowsAnonymous bool   // all listeners allow anonymous clients
	usersSource     string // the option that defines users
	sharesUsers     bool   // all listeners have the same users
	// listeners begins with the default listener, which has the options before the first listener.
	listeners []mosquittoListener
}

type mosquittoListener struct {
	port, source    string // empty for a default listener that is not declared
	limit           string // the line that required more than a password from other machines
	allowsAnonymous bool
	hasUsers        bool
}

// ReadMosquitto reads mosquitto.conf and the files that it names. Polylog has one policy for all
// MQTT listeners, so the strictest listener decides.
func (c Container) ReadMosquitto() (m Mosquitto) {
	files := c.glob("/mosquitto/config/mosquitto.conf", "/etc/mosquitto/mosquitto.conf")
	if files == nil { // the old service named the file in its command
		files = c.glob("/mosquitto/config/*.conf", "/mosquitto/*.conf", "/mosquitto*.conf", "/etc/mosquitto/conf.d/*.conf")
	}
	if files == nil {
		return m
	}
	m.listeners = []mosquittoListener{{}}
	seen := map[string]bool{}
	for _, name := range files {
		m.read(c, name, seen)
	}
	if first := &m.listeners[0]; first.port == "" && len(m.listeners) > 1 {
		m.listeners = m.listeners[1:]
	} else if first.port == "" {
		// Mosquitto 2 then serves only the loopback, and Mosquitto 1 serves everybody.
		first.port, first.allowsAnonymous = "1883", first.allowsAnonymous || m.usersSource == ""
		m.unsupported = append(m.unsupported, unsupportedLine{files[0], "no listener is declared", 0, true})
	}
	for i, l := range m.listeners { // allow_anonymous has been false by default since Mosquitto 2
		if l.allowsAnonymous || m.allowsAnonymous {
			continue
		}
		m.LoginSource = cmp.Or(m.LoginSource, m.usersSource, l.source+", which lacks allow_anonymous,")
		if m.Passwords != nil && !m.sharesUsers && !l.hasUsers { // the users belong to another listener
			m.listeners[i].limit = cmp.Or(l.limit, l.source)
		}
	}
	if m.hasPlugin && m.Passwords != nil && m.ACL == nil {
		m.Passwords.Err = errors.New("a plugin may restrict its users, and plugins are not supported")
	}
	return m
}

// Restrictions describes the lines and files that can restrict access, but are not understood.
func (m *Mosquitto) Restrictions() []string { return m.unsupported.describe(true) }

// Ignored describes the other options that have no effect.
func (m *Mosquitto) Ignored() []string { return m.unsupported.describe(false) }

// ClosedListener returns the line that required more than a password from other machines, or "". It
// checks the listener at the port or, if there is none, the most open listener.
func (m *Mosquitto) ClosedListener(port string) (limit string) {
	listeners := slices.DeleteFunc(slices.Clone(m.listeners), func(l mosquittoListener) bool { return l.port != port })
	if len(listeners) == 0 {
		listeners = m.listeners
	}
	for _, l := range listeners {
		if limit = l.limit; limit == "" {
			break
		}
	}
	return cmp.Or(limit, m.prefixes)
}

// read applies a file and those that it includes, unless the file was already read.
func (m *Mosquitto) read(c Container, name string, seen map[string]bool) {
	if seen[name] {
		return
	}
	seen[name] = true
	f := c.read(name)
	if f.Err != nil {
		m.unsupported = append(m.unsupported, unsupportedLine{file: name, restricts: true})
	}
	for i, line := range f.lines() {
		parts := mosquittoOption.FindStringSubmatch(line)
		if parts == nil {
			if line != "" && line[0] != '#' {
				m.unsupported = append(m.unsupported, unsupportedLine{name, "", i + 1, true})
			}
			continue
		}
		option, value := strings.ToLower(parts[1]), parts[2]
		if option == "include_dir" && c.isDir(value) {
			for _, included := range c.glob(path.Join(value, "*.conf")) {
				m.read(c, included, seen)
			}
			continue
		}
		if m.apply(c, option, value, fmt.Sprintf("%s in line %d of %s", option, i+1, name)) {
			continue
		}
		restricts := CanRestrict(option, value) || slices.Contains(pluginOptions, option) || slices.Contains(listenerLimits, option) ||
			option == "include_dir" || option == "clientid_prefixes"
		if slices.Contains([]string{"listener", "port", "protocol", "connection"}, option) {
			option += " " + value
		}
		// These options of a bridge concern the other broker.
		m.unsupported = append(m.unsupported, unsupportedLine{name, option, i + 1, restricts && !strings.HasPrefix(option, "bridge_")})
	}
}

// apply records a line's effect on access, and reports whether the line is fully supported.
func (m *Mosquitto) apply(c Container, option, value, source string) bool {
	words, current := strings.Fields(strings.ToLower(value)), &m.listeners[len(m.listeners)-1]
	isTrue, isAnonymous := words[0] == "true" || words[0] == "1", strings.HasSuffix(option, "allow_anonymous")
	if isPlugin := slices.Contains(pluginOptions, option) && option != "plugin_load"; isPlugin || option == "password_file" || option == "plugin_use" {
		definesUsers := !strings.HasSuffix(value, "_acl_file.so") && !strings.HasSuffix(value, "_sqlite.so")
		current.hasUsers = current.hasUsers || definesUsers
		m.sharesUsers = m.sharesUsers || definesUsers && (option == "global_plugin" || option != "plugin_use" && !m.isPerListener)
	}
	pluginOption := strings.TrimPrefix(strings.TrimPrefix(option, "plugin_opt_"), "auth_opt_")
	if pluginOption != option && m.plugin != "" {
		if pluginOption != m.plugin {
			return true
		}
		option = pluginOption
	}
	switch {
	case isAnonymous && isTrue:
		m.AnonymousSource, current.allowsAnonymous = source, true
		m.allowsAnonymous = m.allowsAnonymous || option == "allow_anonymous" && !m.isPerListener
	case isAnonymous:
		m.LoginSource = source
	case option == "per_listener_settings":
		m.isPerListener = isTrue
	case option == "password_file":
		m.Passwords, m.usersSource = onlyFile(m.Passwords, c.read(value)), source
	case option == "acl_file":
		m.ACL = onlyFile(m.ACL, c.read(value))
	case option == "persistence_location":
		m.dataPath = value
	case slices.Contains(pluginOptions, option):
		if known := knownPlugin.FindStringSubmatch(value); known != nil {
			m.plugin = known[1]
			return true
		}
		m.plugin, m.hasPlugin, m.usersSource = "", true, source
		return false
	default:
		m.noteListener(option, words, source)
		return harmlessMosquitto.MatchString(option + " " + strings.Join(words, " "))
	}
	return true
}

// noteListener records which clients a listener can serve.
func (m *Mosquitto) noteListener(option string, words []string, source string) {
	switch first, current := &m.listeners[0], &m.listeners[len(m.listeners)-1]; {
	case option == "listener":
		l := mosquittoListener{port: words[0], source: source}
		if len(words) > 1 && (isLoopback(words[1]) || l.port == "0") { // port 0 has a Unix socket
			l.limit = source
		}
		m.listeners = append(m.listeners, l)
	case option == "port":
		first.port, first.source = words[0], source
	case option == "bind_address":
		first.port, first.source = cmp.Or(first.port, "1883"), source
		if isLoopback(words[0]) {
			first.limit = source
		}
	case option == "use_username_as_clientid" && words[0] != "false": // it refuses clients without a name
		m.LoginSource = source
	case option == "clientid_prefixes":
		m.prefixes = source
	case option == "bind_interface" && words[0] == "lo", slices.Contains(listenerLimits, option) && words[0] != "false":
		current.limit = cmp.Or(current.limit, source)
		if option == "require_certificate" {
			m.LoginSource = source
		}
	}
}

// onlyFile marks a file as unusable if another listener has a different one.
func onlyFile(earlier, f *File) *File {
	if earlier == nil {
		return f
	}
	if earlier.Name != f.Name {
		earlier.Err = errors.New("another listener uses " + f.Name + ", but all listeners share their users and rules")
	}
	return earlier
}
