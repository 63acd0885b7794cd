package mosquitto

import (
	"cmp"
	"errors"
	"fmt"
	"net"
	"net/url"
	"slices"
	"strconv"
	"strings"
)

// Bridge is a "connection" section of mosquitto.conf.
type Bridge struct {
	Name  string
	Value map[string]any
	// Addresses and the files are needed for the bridge's entry in the setting "remotes".
	Addresses     []string
	CA, Cert, Key string
	Warnings      []string
	Blocker       string // why the bridge cannot be converted to a link, or ""

	user, password                    string
	isTLS                             bool
	isSilent                          bool // the bridge sends no notifications
	notifiesOnlyLocally, isRoundRobin bool
	hasQoS2, hasIncoming, hasTwoWay   bool
	topics                            []any
}

// Bridges reads the connections of a configuration, which may have several files.
type Bridges struct {
	All []*Bridge
	// Folders lists the folders of include_dir, whose files the caller must still pass to Read.
	Folders []string

	// These options of the broker also govern its bridges.
	queuesQoS0 bool
	warnings   []string
}

// Read reads one file. It ignores the options that do not concern bridges.
func (bs *Bridges) Read(file []byte) error {
	var b *Bridge
	if len(bs.All) > 0 { // an included file may continue the last connection
		b = bs.All[len(bs.All)-1]
	}
	return eachLine(file, func(_ int, line string) error {
		option := strings.Fields(line)[0]
		value := strings.TrimSpace(line[len(option):])
		option = strings.ToLower(option)
		read, isOfBridge := bridgeOptions[option]
		switch {
		case strings.Contains(option, "=") && (bridgeOptions[strings.Split(option, "=")[0]] != nil || strings.HasPrefix(option, "connection=")),
			(isOfBridge || option == "connection") && (value == "=" || strings.HasPrefix(value, "= ")):
			return errors.New("a space separates an option from its value, and no '='")
		case option == "include_dir":
			bs.Folders = append(bs.Folders, value)
		case value != "" && option == "queue_qos0_messages":
			var err error
			if bs.queuesQoS0, err = parseFlag(value); err != nil {
				return fmt.Errorf("%s %w", option, err)
			}
		case value != "" && brokerOptions[option] != "":
			if word := firstWord(value); word != "0" && word != "false" {
				bs.warnings = append(bs.warnings, option+" has no effect: "+brokerOptions[option])
			}
		case value == "" && (isOfBridge || option == "connection"):
			return fmt.Errorf("%s has no value", option)
		case option == "connection":
			b = &Bridge{Name: strings.Fields(value)[0], Value: map[string]any{}}
			if slices.ContainsFunc(bs.All, func(earlier *Bridge) bool { return earlier.Name == b.Name }) {
				return fmt.Errorf("there is a connection %q already", b.Name)
			}
			bs.All = append(bs.All, b)
		case isOfBridge && b == nil:
			return fmt.Errorf("%s comes before any connection", option)
		case isOfBridge:
			if err := read(b, value); err != nil {
				return fmt.Errorf("%s %w", option, err)
			}
		case b != nil && strings.HasPrefix(option, "bridge_"):
			b.Warnings = append(b.Warnings, fmt.Sprintf("%.50s has no effect", option))
		}
		return nil
	})
}

// Finish completes the definitions, once all files are read.
func (bs *Bridges) Finish() error {
	for _, b := range bs.All {
		if len(b.Addresses) == 0 || len(b.topics) == 0 {
			return fmt.Errorf("the connection %q needs an address and a topic", b.Name)
		}
		var uris []string
		for _, address := range b.Addresses {
			u := url.URL{Scheme: "mqtt", Host: address}
			if b.isTLS {
				u.Scheme = "mqtts"
			}
			if b.password != "" {
				u.User = url.UserPassword(b.user, b.password)
			} else if b.user != "" {
				u.User = url.User(b.user)
			}
			uris = append(uris, u.String())
		}
		b.Value["uri"], b.Value["topics"] = uris, b.topics
		b.Warnings = append(b.Warnings, bs.warnings...)
		b.setBehaviour(bs.queuesQoS0)
	}
	return nil
}

// setBehaviour sets the keys whose defaults differ from Mosquitto's behaviour.
func (b *Bridge) setBehaviour(queuesQoS0 bool) {
	v := b.Value
	v["resend-retained"], v["queue-qos0"] = true, queuesQoS0
	if v["local-clean-start"] == nil && v["clean-start"] == true {
		v["local-clean-start"] = true
	}
	if queuesQoS0 {
		b.warn("queue_qos0_messages applies during an outage, but waiting QoS 0 messages do not survive a restart")
	}
	if len(b.topics) > 1 {
		v["combine-topics"] = true
	}
	if len(b.Addresses) > 1 {
		v["failover"] = "primary"
		if b.isRoundRobin {
			v["failover"] = "round-robin"
		}
	}
	if !b.isSilent {
		v["notifications"] = "both"
		if b.notifiesOnlyLocally {
			v["notifications"] = "local"
		}
	}
	if b.hasQoS2 {
		v["max-qos"] = 2
		if len(b.Addresses) > 1 || v["clean-start"] == true || v["local-clean-start"] == true {
			b.warn("with several addresses or a clean session, a broken connection can repeat QoS 2 messages")
		}
	}
	switch isClean := v["clean-start"] == true; {
	case isClean && v["local-clean-start"] == false:
		b.warn("with local_cleansession false the backlog survives a restart, which it may not in Mosquitto")
	case !isClean && b.hasIncoming && v["version"] == "5":
		b.warn("the remote queues messages during an outage, which it does not for Mosquitto 2.0 with mqttv50; cleansession true prevents that")
	}
	if b.hasTwoWay && v["clean-start"] != true && len(b.Addresses) == 1 {
		b.warn("retained messages that came from the remote are sent back only if it has lost the session, so old copies do not replace newer values")
	}
	if v["client-id"] == nil {
		b.warn("it gets a new client id; to keep its session at the remote and its notification topic, add 'remote_clientid HOSTNAME." + b.Name + "'")
	}
}

func (b *Bridge) warn(text string) { b.Warnings = append(b.Warnings, text) }

// brokerOptions lists the general options that change what Mosquitto's bridges forward, each with
// its effect here.
var brokerOptions = map[string]string{
	"max_queued_messages":   "the bridge's backlog has the limits of an MQTT session",
	"max_queued_bytes":      "the bridge's backlog has the limits of an MQTT session",
	"max_inflight_messages": "the bridge sends up to 100 unacknowledged messages, 20 with QoS 2, or what an MQTT 5 remote allows",
	"upgrade_outgoing_qos":  "the bridge never raises a message's QoS",
}

type bridgeOption func(b *Bridge, value string) error

var bridgeOptions = map[string]bridgeOption{
	"address": readAddresses, "addresses": readAddresses, "topic": readTopic,

	"remote_username": readUser, "username": readUser, "remote_password": readPassword, "password": readPassword,
	"remote_clientid": readClientID, "clientid": readClientID,

	"cleansession": flagOf("clean-start"), "local_cleansession": flagOf("local-clean-start"),
	"try_private": flagOf("try-private"), "bridge_outgoing_retain": flagOf("retain"),
	"keepalive_interval": numberOf("keepalive"), "bridge_max_packet_size": numberOf("max-packet-size"),
	"restart_timeout": func(b *Bridge, value string) error {
		b.warn("restart_timeout only sets the longest pause; the first attempts to reconnect come sooner")
		return numberOf("reconnect-delay")(b, value)
	},
	"bridge_protocol_version": readVersion,
	"notifications": func(b *Bridge, value string) error {
		is, err := parseFlag(value)
		b.isSilent = !is
		return err
	},
	"notifications_local_only": func(b *Bridge, value string) (err error) {
		b.notifiesOnlyLocally, err = parseFlag(value)
		return err
	},
	"notification_topic": func(b *Bridge, topic string) error { b.Value["notification-topic"] = topic; return nil },
	"round_robin": func(b *Bridge, value string) (err error) {
		b.isRoundRobin, err = parseFlag(value)
		return err
	},

	"bridge_cafile":   func(b *Bridge, file string) error { b.isTLS, b.CA = true, file; return nil },
	"bridge_certfile": func(b *Bridge, file string) error { b.Cert = file; return nil },
	"bridge_keyfile":  func(b *Bridge, file string) error { b.Key = file; return nil },
	"bridge_capath": func(b *Bridge, _ string) error {
		b.isTLS, b.Warnings = true, append(b.Warnings, "the system's authorities take the place of bridge_capath, unless remotes names a ca")
		return nil
	},
	"bridge_tls_use_os_certs": func(b *Bridge, value string) error {
		is, err := parseFlag(value)
		b.isTLS = b.isTLS || is
		return err
	},
	"bridge_insecure": warnUnless("false", "the remote's certificate must have its host name, whatever bridge_insecure says"),
	"start_type":      warnUnless("automatic", "start_type, idle_timeout and threshold have no effect: the bridge stays connected, and always reconnects"),
	"bridge_psk":      blocker("links have no TLS with pre-shared keys"),
	"bridge_alpn":     blocker("links have no ALPN; use the remote's own port for MQTT, and remove bridge_alpn"),

	"bridge_tls_version":         warnUnless("tlsv1.2", "bridge_tls_version has no effect: the bridge negotiates TLS 1.2 or 1.3"),
	"bridge_attempt_unsubscribe": warnUnless("true", "bridge_attempt_unsubscribe has no effect: the bridge discards messages that match no incoming topic"),
	"local_username":             warnUnless("", "local_username has no effect: the bridge has the permissions of the user who imports it"),
	"local_clientid":             warnUnless("", "local_clientid has no effect: the local session is named after the bridge"),

	// These options only qualify an option above.
	"bridge_identity": ignore, "local_password": ignore, "idle_timeout": ignore, "threshold": ignore,
}

func ignore(*Bridge, string) error               { return nil }
func readUser(b *Bridge, value string) error     { b.user = value; return nil }
func readPassword(b *Bridge, value string) error { b.password = value; return nil }
func readClientID(b *Bridge, value string) error { b.Value["client-id"] = value; return nil }

// wordsOf returns the words before a comment.
func wordsOf(value string) []string {
	words := strings.Fields(value)
	if i := slices.IndexFunc(words, func(w string) bool { return w[0] == '#' }); i >= 0 {
		return words[:i]
	}
	return words
}

func firstWord(value string) string { return strings.ToLower(strings.Fields(value)[0]) }

func parseFlag(value string) (bool, error) {
	is, err := strconv.ParseBool(firstWord(value))
	if err != nil {
		return false, errors.New("must be true or false")
	}
	return is, nil
}

func flagOf(key string) bridgeOption {
	return func(b *Bridge, value string) (err error) {
		b.Value[key], err = parseFlag(value)
		return err
	}
}

// numberOf returns an option's highest number, which for restart_timeout is the longest delay. 0
// means no limit.
func numberOf(key string) bridgeOption {
	return func(b *Bridge, value string) error {
		var most uint64
		for _, word := range wordsOf(value) {
			n, err := strconv.ParseUint(word, 10, 31)
			if err != nil {
				return errors.New("must be a whole number")
			}
			most = max(most, n)
		}
		delete(b.Value, key)
		if most > 0 {
			b.Value[key] = most
		}
		return nil
	}
}

func warnUnless(usual, warning string) bridgeOption {
	return func(b *Bridge, value string) error {
		if firstWord(value) != usual {
			b.Warnings = append(b.Warnings, warning)
		}
		return nil
	}
}

func blocker(why string) bridgeOption {
	return func(b *Bridge, _ string) error {
		b.Blocker = why
		return nil
	}
}

func readVersion(b *Bridge, value string) error {
	switch firstWord(value) {
	case "mqttv50":
		b.Value["version"] = "5"
	case "mqttv31":
		b.Warnings = append(b.Warnings, "it speaks MQTT 3.1.1 in place of 3.1")
		fallthrough
	case "mqttv311":
		b.Value["version"] = "3.1.1"
	default:
		return errors.New("must be mqttv31, mqttv311 or mqttv50")
	}
	return nil
}

// readAddresses parses a bridge's addresses. Like Mosquitto, it takes the text after the last colon
// as the port, even for IPv6.
func readAddresses(b *Bridge, value string) error {
	for _, word := range wordsOf(strings.ReplaceAll(value, ",", " ")) {
		host, port := word, "1883"
		if i := strings.LastIndexByte(word, ':'); i >= 0 {
			host, port = word[:i], word[i+1:]
		}
		if n, _ := strconv.ParseUint(port, 10, 16); n == 0 || host == "" || strings.ContainsAny(host, `/@"'`) || strings.Trim(word, "0123456789") == "" {
			return errors.New("must be HOST or HOST:PORT")
		}
		b.Addresses = append(b.Addresses, net.JoinHostPort(strings.ToLower(strings.Trim(host, "[]")), port))
	}
	return nil
}

// readTopic reads PATTERN [[DIRECTION [QOS [LOCAL-PREFIX [REMOTE-PREFIX]]]]]. A word is quoted if
// it has spaces or is empty.
func readTopic(b *Bridge, value string) error {
	var words []string
	for value != "" && (len(words) == 0 || value[0] != '#') {
		word := strings.Fields(value)[0]
		rest := value[len(word):]
		if value[0] == '"' {
			var isClosed bool
			if word, rest, isClosed = strings.Cut(value[1:], `"`); !isClosed {
				return errors.New("has a quote that is not closed")
			}
		}
		words, value = append(words, word), strings.TrimSpace(rest)
	}
	const most = 5
	if len(words) > most {
		return errors.New("has more than a pattern, a direction, a QoS and two prefixes")
	}
	words = append(words, make([]string, most-len(words))...)
	direction := strings.ToLower(cmp.Or(words[1], "out"))
	qos := slices.Index([]string{"0", "1", "2"}, cmp.Or(words[2], "0"))
	if qos < 0 || !slices.Contains([]string{"out", "in", "both"}, direction) {
		return errors.New("must be PATTERN [out|in|both [0|1|2 [LOCAL-PREFIX REMOTE-PREFIX]]]")
	}
	b.hasQoS2 = b.hasQoS2 || qos == 2
	b.hasIncoming, b.hasTwoWay = b.hasIncoming || direction != "out", b.hasTwoWay || direction == "both"
	b.topics = append(b.topics, map[string]any{"filter": words[0], "direction": direction, "qos": qos, "local-prefix": words[3], "remote-prefix": words[4]})
	return nil
}

// Remotes returns the entries that the setting remotes needs for a bridge.
func (b *Bridge) Remotes() (entries []string) {
	for _, address := range b.Addresses {
		entry := "{address: " + strconv.Quote(address)
		for _, file := range [][2]string{{"ca", b.CA}, {"cert", b.Cert}, {"key", b.Key}} {
			if file[1] != "" && b.isTLS {
				entry += ", " + file[0] + ": " + strconv.Quote(file[1])
			}
		}
		entries = append(entries, entry+"}")
	}
	return entries
}
