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

// Bridge is a connection of mosquitto.conf.
type Bridge struct {
	Name string
	// Value is the definition of the link.
	Value map[string]any
	// Addresses and the files are what the setting remotes needs for it.
	Addresses     []string
	CA, Cert, Key string
	Warnings      []string
	Obstacle      string // why no link can stand for it, or ""

	user, password string
	isTLS          bool
	isSilent       bool // it has no notifications
	topics         []any
}

// Bridges reads the connections of a configuration, which may have several files.
type Bridges struct {
	All []*Bridge
	// Folders are those of include_dir, whose files the caller has yet to pass to Read.
	Folders []string
}

// Read reads one file. It passes over the options that concern no bridge.
func (bs *Bridges) Read(file []byte) error {
	var b *Bridge
	if len(bs.All) > 0 { // an included file may go on with the last connection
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
		if !b.isSilent {
			b.Warnings = append(b.Warnings, "no notifications of its state are published; 'polylog link list' and the metrics have it")
		}
	}
	return nil
}

type bridgeOption func(b *Bridge, value string) error

var bridgeOptions = map[string]bridgeOption{
	"address": readAddresses, "addresses": readAddresses, "topic": readTopic,

	"remote_username": readUser, "username": readUser, "remote_password": readPassword, "password": readPassword,
	"remote_clientid": readClientID, "clientid": readClientID,

	"cleansession": flagOf("clean-start"), "try_private": flagOf("try-private"), "bridge_outgoing_retain": flagOf("retain"),
	"keepalive_interval": numberOf("keepalive"), "bridge_max_packet_size": numberOf("max-packet-size"), "restart_timeout": numberOf("reconnect-delay"),
	"bridge_protocol_version": readVersion,
	"notifications": func(b *Bridge, value string) error {
		is, err := parseFlag(value)
		b.isSilent = !is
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
	"round_robin":     warnUnless("false", "the addresses are tried in their order, whatever round_robin says"),
	"start_type":      warnUnless("automatic", "it connects at once and tries for ever, whatever start_type says"),
	"bridge_psk":      obstacle("links have no TLS with pre-shared keys"),
	"bridge_alpn":     obstacle("links have no ALPN; use the remote's own port for MQTT, and remove bridge_alpn"),

	// The link needs none of these.
	"bridge_tls_version": ignore, "bridge_attempt_unsubscribe": ignore, "bridge_identity": ignore, "local_clientid": ignore,
	"local_username": ignore, "local_password": ignore, "local_cleansession": ignore,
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

// numberOf takes the highest number, which of restart_timeout is the longest pause. 0 is no limit.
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

func obstacle(why string) bridgeOption {
	return func(b *Bridge, _ string) error {
		b.Obstacle = why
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

// readAddresses takes what follows the last colon for the port, as Mosquitto does for IPv6 too.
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

// readTopic reads PATTERN [[DIRECTION [QOS [LOCAL-PREFIX [REMOTE-PREFIX]]]]]. Quotes stand around a
// word that has spaces, or is empty.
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
	if qos == 2 && !slices.Contains(b.Warnings, loweredQoS) {
		b.Warnings = append(b.Warnings, loweredQoS)
	}
	b.topics = append(b.topics, map[string]any{"filter": words[0], "direction": direction, "qos": qos, "local-prefix": words[3], "remote-prefix": words[4]})
	return nil
}

const loweredQoS = "messages of QoS 2 cross with QoS 1, and may be repeated"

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
