package oldimage

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"unicode"
)

var (
	jaasOption = regexp.MustCompile(`-Djava\.security\.auth\.login\.config=["']?([^\s"']+)`)
	// jaasToken matches comments and other strings too, so that no user is found inside them.
	jaasToken = regexp.MustCompile(`(?s:/\*.*?\*/)|//.*|([\w.]+)\s*\{|\buser_([^\s=]+)\s*=\s*("(?:[^"\\]|\\.)*"|'[^']*'|[^\s;]+)|"(?:[^"\\]|\\.)*"`)
	escaped   = regexp.MustCompile(`\\(.)`)
	property  = regexp.MustCompile(`^([^\s=:]+)\s*[=:]?\s*(.*)`)
)

// KafkaLogins describes the listeners on which Kafka required a login.
type KafkaLogins struct {
	// Source is the setting that declares such a listener, or "" if there is none.
	Source string
	// Required says, for the port of each declared client listener, whether it requires a login.
	Required  map[string]bool
	Passwords map[string]string
	// NeedACLs are the users that had only the access which ACLs gave them.
	NeedACLs []string
}

func (c Container) KafkaFiles() []string {
	return c.glob("/etc/kafka/*.properties", "/etc/kafka/kraft/server.properties", "/mnt/shared/config/*.properties",
		"/opt/kafka/config/server.properties", "/opt/kafka/config/kraft/server.properties",
		"/bitnami/kafka/config/server.properties", "/opt/bitnami/kafka/config/server.properties")
}

func (c Container) KafkaProperties() map[string]Setting {
	settings := map[string]Setting{}
	for _, f := range c.kafkaBrokerFiles() {
		f.addProperties(settings)
	}
	return settings
}

func (c Container) kafkaBrokerFiles() (files []*File) {
	for _, name := range c.KafkaFiles() {
		if strings.HasSuffix(name, "/server.properties") || strings.HasSuffix(name, "/kafka.properties") {
			files = append(files, c.read(name))
		}
	}
	return files
}

// KafkaRestrictions describes the broker's files that cannot be read, name an authorizer, or limit
// connections to zero.
func (c Container) KafkaRestrictions() (places []string) {
	for _, f := range c.kafkaBrokerFiles() {
		if f.Err != nil {
			places = append(places, "the unreadable file "+f.Name)
		}
	}
	properties := c.KafkaProperties()
	for _, key := range slices.Sorted(maps.Keys(properties)) {
		if s := properties[key]; key == "authorizer.class.name" && s.Value != "" || admitsNobody(key, s.Value) {
			places = append(places, s.Source)
		}
	}
	return places
}

// addProperties adds the entries of a file in the format of java.util.Properties.
func (f *File) addProperties(to map[string]Setting) {
	entry := ""
	for _, line := range append(f.lines(), "") {
		if entry == "" && strings.IndexAny(line, "#!") == 0 {
			continue
		}
		entry += line
		if backslashes := len(line) - len(strings.TrimRight(line, `\`)); backslashes%2 == 1 {
			entry = entry[:len(entry)-1]
			continue
		}
		if m := property.FindStringSubmatch(entry); m != nil {
			to[m[1]] = Setting{escaped.ReplaceAllString(m[2], "$1"), m[1] + " in " + f.Name}
		}
		entry = ""
	}
}

// KafkaPasswords returns the users of Bitnami's variables and of the JAAS configuration, and the
// variables that it has read.
func (c Container) KafkaPasswords() (passwords map[string]string, variables []string, err error) {
	passwords = map[string]string{}
	files := c.glob("/bitnami/kafka/config/kafka_jaas.conf", "/opt/bitnami/kafka/config/kafka_jaas.conf")
	if m := jaasOption.FindStringSubmatch(c.Env["KAFKA_OPTS"]); m != nil {
		files, variables = m[1:], []string{"KAFKA_OPTS"}
	}
	for _, name := range files {
		f := c.read(name)
		if f.Err != nil {
			return nil, nil, fmt.Errorf("cannot read the JAAS file (see KAFKA_OPTS): %w", f.Err)
		}
		addJAASUsers(passwords, string(f.Text))
	}
	properties := c.KafkaProperties()
	for _, key := range slices.Sorted(maps.Keys(properties)) {
		if strings.HasSuffix(key, "sasl.jaas.config") {
			addJAASUsers(passwords, properties[key].Value)
		}
	}
	for _, name := range slices.Sorted(maps.Keys(c.Env)) {
		if strings.HasPrefix(name, "KAFKA_") && strings.HasSuffix(name, "_SASL_JAAS_CONFIG") && addJAASUsers(passwords, c.Env[name]) {
			variables = append(variables, name)
		}
	}
	list, err := c.secret("KAFKA_CLIENT_PASSWORDS")
	if list.Value == "" {
		return passwords, variables, err
	}
	isSeparator := func(r rune) bool { return r == ',' || r == ';' || unicode.IsSpace(r) }
	names, words := strings.FieldsFunc(cmp.Or(c.Env["KAFKA_CLIENT_USERS"], "user"), isSeparator), strings.FieldsFunc(list.Value, isSeparator)
	if len(names) != len(words) {
		return nil, nil, errors.New("KAFKA_CLIENT_USERS and " + list.Source + " have different numbers of entries")
	}
	for i, name := range names {
		passwords[name] = words[i]
	}
	return passwords, append(variables, "KAFKA_CLIENT_USERS", list.Source), nil
}

// addJAASUsers skips the sections of other servers, because ZooKeeper often shares the file.
func addJAASUsers(passwords map[string]string, text string) (found bool) {
	isKafka := true
	for _, m := range jaasToken.FindAllStringSubmatch(text, -1) {
		if section, name, password := m[1], m[2], m[3]; section != "" {
			isKafka = strings.HasSuffix(section, "KafkaServer")
		} else if name != "" && isKafka {
			if len(password) > 1 && (password[0] == '"' || password[0] == '\'') {
				password = escaped.ReplaceAllString(password[1:len(password)-1], "$1")
			}
			passwords[name], found = password, true
		}
	}
	return found
}

// Topic is an entry of KAFKA_CREATE_TOPICS.
type Topic struct {
	Name          string
	Partitions    int
	CleanupPolicy string // may be empty
}

// Topics parses the entries NAME:PARTITIONS:REPLICAS[:POLICY] of KAFKA_CREATE_TOPICS.
func (c Container) Topics() (topics []Topic, ignored []string) {
	separator := cmp.Or(strings.ReplaceAll(c.Env["KAFKA_CREATE_TOPICS_SEPARATOR"], `$'\n'`, "\n"), ",")
	for entry := range strings.SplitSeq(strings.Trim(c.Env["KAFKA_CREATE_TOPICS"], `"`), separator) {
		if entry = strings.TrimSpace(entry); entry == "" {
			continue
		}
		fields := append(strings.SplitN(entry, ":", 4), "", "", "")
		if partitions, err := strconv.Atoi(cmp.Or(fields[1], "1")); err == nil {
			topics = append(topics, Topic{fields[0], partitions, fields[3]})
		} else {
			ignored = append(ignored, fmt.Sprintf("%.300q in KAFKA_CREATE_TOPICS is not NAME:PARTITIONS:REPLICAS", entry))
		}
	}
	return topics, ignored
}
