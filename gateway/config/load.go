package config

import (
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"

	"github.com/polylog-broker/polylog/internal/spelling"
)

// EnvPrefix is the prefix of the environment variables that set keys: amqp.frame_max is
// POLYLOG_AMQP_FRAME_MAX.
const EnvPrefix = "POLYLOG_"

// FileEnv is the environment variable that names the configuration file when no flag does.
const FileEnv = EnvPrefix + "CONFIG"

// Override is a key that was set on the command line.
type Override struct {
	Key   string
	Value string
	From  string // the flag as typed, such as "--data", for error messages
}

// Load builds the configuration from the defaults, the file, the environment and the flags, in
// increasing order of precedence. If file is empty, FileEnv may name one. environ has the format of
// os.Environ. The error has a line for each problem.
func Load(file string, environ []string, flags []Override) (*Config, error) {
	c := Default()
	rows := c.settings()
	env := polylogOf(environ)
	if file == "" {
		file = env[FileEnv]
	}
	delete(env, FileEnv)
	l := &loader{c: c, rows: rows}
	if file != "" {
		text, err := os.ReadFile(file)
		if err != nil {
			return nil, fmt.Errorf("reading the configuration: %w", err)
		}
		l.readFile(file, text)
	}
	inFile := c.Set()
	l.readEnv(env)
	for _, f := range flags {
		s, known := find(rows, f.Key)
		if !known {
			l.unknown(f.From, f.Key, hint(f.Key, keys(rows)))
			continue
		}
		l.set(s, f.Value, f.From)
	}
	l.readImageEnv(environ, "/")
	l.check()
	if err := errors.Join(l.errs...); err != nil {
		return nil, err
	}
	c.findOldDefaults(inFile, l.hasRemovedKeys)
	return c, nil
}

// findOldDefaults notes the unsafe defaults of earlier releases that the file keeps in effect, as a
// saved output of `polylog config` does. A variable or a flag is always the operator's choice.
func (c *Config) findOldDefaults(inFile map[string]string, isSaved bool) {
	note := func(key, value string, applies bool) {
		if applies && inFile[key] != "" && inFile[key] == c.sources[key] {
			c.OldDefaults = append(c.OldDefaults, key+": "+value)
		}
	}
	isNode := c.Cluster.Listen != ""
	note("cluster.tls", "false", isNode && !c.Cluster.TLS.Enabled && len(c.Cluster.NATS) == 0)
	note("cluster.serve_alone", "true", isNode && c.Cluster.ServeAlone)
	note("queue.ack_policy", "delete", c.Queue.AckPolicy == "delete")
	// In a file without other signs of an earlier release, these are how an operator admits clients.
	isSaved = isSaved || len(c.OldDefaults) > 0
	note("mqtt.anonymous", "local", isSaved && c.MQTT.Anonymous == "local")
	note("stomp.anonymous", "local", isSaved && c.STOMP.Anonymous == "local")
}

// loader collects the errors, so that an operator sees all of them at once.
type loader struct {
	c    *Config
	rows []setting
	bad  []string // keys whose value could not be parsed, and whose range is therefore not checked
	errs []error

	hasRemovedKeys bool
}

func (l *loader) wrong(format string, args ...any) {
	l.errs = append(l.errs, fmt.Errorf(format, args...))
}

// set sets a key from text. The text is a single word, or YAML if the key takes a list.
func (l *loader) set(s setting, text, from string) {
	v, structured := s.to.(nodeValue)
	if !structured {
		l.took(s, s.to.parse(text), fmt.Sprintf("%q", text), from)
		return
	}
	doc, err := parseYAML([]byte(text))
	if err == nil && doc == nil {
		err = errors.New("empty")
	}
	if err == nil {
		err = v.parseNode(doc, "")
	}
	l.took(s, err, "refused", from)
}

// took records the source of a key's value, and any error in it.
func (l *loader) took(s setting, err error, given, from string) {
	l.c.sources[s.key] = from
	if err == nil {
		l.bad = slices.DeleteFunc(l.bad, func(k string) bool { return k == s.key })
		return
	}
	l.bad = append(l.bad, s.key)
	l.refuse(s, err, given)
}

func (l *loader) refuse(s setting, err error, given string) {
	l.wrong("%s: %s is %s: %w; allowed: %s", l.c.Source(s.key), s.key, given, err, s.to.allowed())
}

func polylogOf(environ []string) map[string]string {
	env := map[string]string{}
	for _, e := range environ {
		if name, value, ok := strings.Cut(e, "="); ok && strings.HasPrefix(name, EnvPrefix) {
			env[name] = value
		}
	}
	return env
}

// These variables set no key. The client commands read them, and may run in the same shell as the
// node. No flag takes a password, because other users can read a command line.
const (
	ClientUserEnv     = EnvPrefix + "CLIENT_USER"
	ClientPasswordEnv = EnvPrefix + "CLIENT_PASSWORD"
	ClientTokenEnv    = EnvPrefix + "CLIENT_TOKEN"
	ClientHTTPEnv     = EnvPrefix + "CLIENT_HTTP"
	ClientCAEnv       = EnvPrefix + "CLIENT_CA"
	ClientVhostEnv    = EnvPrefix + "CLIENT_VHOST"
	NewPasswordEnv    = EnvPrefix + "NEW_PASSWORD"
	SourcePasswordEnv = EnvPrefix + "SOURCE_PASSWORD"
)

var commandVariables = []string{ClientUserEnv, ClientPasswordEnv, ClientTokenEnv, ClientHTTPEnv, ClientCAEnv, ClientVhostEnv, NewPasswordEnv, SourcePasswordEnv}

// readEnv applies the variables that set keys. A variable that almost matches a key is an error.
// Other variables with the prefix only cause a warning, because Kubernetes sets POLYLOG_PORT and
// similar variables in every container if a service is named polylog.
func (l *loader) readEnv(env map[string]string) {
	known := []string{strings.TrimPrefix(FileEnv, EnvPrefix)}
	for _, s := range l.rows {
		known = append(known, strings.TrimPrefix(s.env(), EnvPrefix))
		if text, set := env[s.env()]; set {
			l.set(s, text, s.env())
			delete(env, s.env())
		}
	}
	left := make([]string, 0, len(env))
	for name := range env {
		left = append(left, name)
	}
	slices.Sort(left)
	for _, name := range left {
		if slices.Contains(commandVariables, name) {
			continue
		}
		if near := spelling.Nearest(strings.TrimPrefix(name, EnvPrefix), known); near != "" {
			l.wrong("unknown environment variable %s, did you mean %s?", name, EnvPrefix+near)
			continue
		}
		l.c.Warnings = append(l.c.Warnings, fmt.Sprintf("the environment variable %s matches no setting and was ignored", name))
	}
}

// removedKeys says why each key of an earlier release is no longer needed. A saved configuration
// must still load.
var removedKeys = map[string]string{
	"storage.downgradable": "a rollback to 0.2.0 is no longer possible",
	"kafka.protect_queues": "DeleteTopics always refuses queues and streams",
}

func (l *loader) unknown(where, key, hint string) {
	if why, wasRemoved := removedKeys[key]; wasRemoved {
		l.hasRemovedKeys = true
		l.c.Warnings = append(l.c.Warnings, fmt.Sprintf("%s: %s was ignored, because %s", where, key, why))
		return
	}
	l.wrong("%s: unknown key %q%s", where, key, hint)
}

// check validates the range of every value, and the consistency between values.
func (l *loader) check() {
	for _, s := range l.rows {
		if slices.Contains(l.bad, s.key) {
			continue
		}
		if err := s.to.check(); err != nil {
			given := "refused"
			if _, structured := s.to.(nodeValue); !structured {
				given = fmt.Sprintf("%q", s.to.text())
			}
			l.refuse(s, err, given)
		}
	}
	if len(l.errs) > 0 {
		return
	}
	c := l.c
	if c.Group.SessionTimeoutMin > c.Group.SessionTimeoutMax {
		l.wrong("%s: group.session_timeout_min is %s, which is over group.session_timeout_max, %s (%s)", c.Source("group.session_timeout_min"),
			FormatDuration(c.Group.SessionTimeoutMin), FormatDuration(c.Group.SessionTimeoutMax), c.Source("group.session_timeout_max"))
	}
	for _, u := range c.Users {
		for _, v := range u.Vhosts {
			if v != AnyVhost && !slices.Contains(c.Vhosts, v) {
				l.wrong("%s: the user %q has access to the vhost %q, which is not in vhosts (%s)", c.Source("users"), u.Name, v, c.Source("vhosts"))
			}
		}
	}
	if c.Clustered() {
		l.checkCluster()
	}
	l.checkTier()
	l.checkOrigins()
	l.checkProxies()
	l.checkListeners()
	l.checkTLS()
	l.checkOAuth()
	l.checkLogins()
	l.checkDeniedFilters()
	l.checkAcceptedProblems()
	if c.Restore.PublishDelay > 0 && c.Restore.ReconnectWindow == 0 {
		c.Warnings = append(c.Warnings, "restore.publish_delay has no effect, because restore.reconnect_window is 0")
	}
	if c.AMQP.Listen+c.Kafka.Listen+c.MQTT.Listen+c.WebSocket.Listen == "" && !c.STOMP.isServed() &&
		c.AMQP.ListenTLS+c.Kafka.ListenTLS+c.MQTT.ListenTLS+c.WebSocket.ListenTLS == "" {
		c.Warnings = append(c.Warnings, "amqp.listen, kafka.listen and mqtt.listen are empty: no client can connect")
	}
	if c.AMQP.Listen+c.AMQP.ListenTLS != "" && len(c.Users) == 0 && len(c.Logins.LDAP.URLs) == 0 && c.Logins.HTTP.User == "" {
		c.Warnings = append(c.Warnings, "users is empty: nobody can log in with AMQP")
	}
}

func (l *loader) checkCluster() {
	c := l.c
	if c.sources["node"] == "" {
		l.wrong("node is not set: every node of a cluster needs a unique name (node, POLYLOG_NODE, --node)")
	}
	if c.Cluster.Listen != "" && len(c.Cluster.NATS) > 0 {
		l.wrong("cluster.listen (%s) and cluster.nats (%s) are both set: choose the embedded NATS server or an external one", c.Source("cluster.listen"), c.Source("cluster.nats"))
	}
	for key, name := range map[string]string{"node": c.Node, "cluster.name": c.Cluster.Name} {
		if strings.IndexFunc(name, func(r rune) bool {
			return !(r >= 'a' && r <= 'z' || r >= 'A' && r <= 'Z' || r >= '0' && r <= '9' || r == '-' || r == '_')
		}) >= 0 || len(name) > 64 {
			l.wrong("%s: %s is %q: in a cluster a name has 1 to 64 letters, digits, - or _", c.Source(key), key, name)
		}
	}
	if c.Cluster.Listen == "" {
		return
	}
	if c.Cluster.Secret+c.Cluster.SecretFile == "" {
		l.wrong("cluster.secret is not set: give all nodes the same secret (cluster.secret, POLYLOG_CLUSTER_SECRET)")
	}
	if len(c.Cluster.Seeds) < 2 {
		l.wrong("cluster.seeds has less than two addresses: a cluster needs two nodes, and three to survive the loss of one; list all initial nodes (cluster.seeds, POLYLOG_CLUSTER_SEEDS, --seeds)")
	}
	for _, s := range append([]string{c.Cluster.Advertise}, c.Cluster.Seeds...) {
		if err := (advertised{&s}).check(); err != nil {
			l.wrong("cluster.seeds (%s) or cluster.advertise (%s): %q is %w; allowed: HOST:PORT", c.Source("cluster.seeds"), c.Source("cluster.advertise"), s, err)
		}
	}
}

func keys(rows []setting) []string {
	names := make([]string, len(rows))
	for i, s := range rows {
		names[i] = s.key
	}
	return names
}

func hint(typed string, names []string) string {
	if near := spelling.Nearest(typed, names); near != "" {
		return fmt.Sprintf(", did you mean %q?", near)
	}
	return ""
}
