package definitions

import (
	"cmp"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"math"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/polylog-broker/polylog/gateway/auth"
	"github.com/polylog-broker/polylog/gateway/web/api"
	"github.com/polylog-broker/polylog/viewlayer/access"
	"github.com/polylog-broker/polylog/viewlayer/exchange"
)

const (
	// shortMax is the size of AMQP's short string, in which clients send names and keys.
	shortMax = 255
	// argumentsMax is the router's limit for the arguments of an exchange or binding.
	argumentsMax = 64 << 10
)

// isShortString reports whether the value of an argument or policy key is an exchange or a key.
func isShortString(name string) bool {
	return strings.HasSuffix(name, "-exchange") || strings.HasSuffix(name, "-routing-key")
}

// endlessAge matches a max-age that RabbitMQ stores, but whose milliseconds may overflow.
var endlessAge = regexp.MustCompile(`^[1-9]\d{8,}[YMD]$|^[1-9]\d{12,}[hms]$`)

// Screen removes the parts of a file that RabbitMQ stores, but that have no effect there or cannot
// work here. No removal gives anybody more access. Entries that RabbitMQ also rejects stay as they
// are, so that they still fail the file. A Screen must see vhosts and users before other sections.
type Screen struct {
	Warn func(format string, args ...any)
	// Release is the RabbitMQ version that wrote the file. It may be empty.
	Release string

	skipped map[[2]string]bool // the skipped objects, keyed by the referring field and the name
}

// Keep reports whether an entry is to be imported. It may remove or change the entry's fields.
func (s *Screen) Keep(section string, entry map[string]any) bool {
	f := &api.Fields{Values: entry} // the section's reader reports a wrong type
	isGrant := section == "permissions" || section == "topic_permissions"
	if s.skipped[[2]string{"vhost", f.Text("vhost")}] || isGrant && s.skipped[[2]string{"user", f.Text("user")}] {
		return false
	}
	title := titleOf(section, f)
	if reason := whyUnusable(section, f); reason != "" {
		s.Warn("%s was NOT imported: %s", title, reason)
		if section == "vhosts" || section == "users" {
			if s.skipped == nil {
				s.skipped = map[[2]string]bool{}
			}
			s.skipped[[2]string{strings.TrimSuffix(section, "s"), f.Text("name")}] = true
		}
		return false
	}
	drop := func(from object, field, reason string) {
		delete(from, field)
		s.Warn("%s was imported WITHOUT its %.100s: %s", title, field, reason)
	}
	switch section {
	case "users":
		if !f.Has("hashing_algorithm") && hashedWithMD5.MatchString(s.Release) {
			entry["hashing_algorithm"] = auth.RabbitMD5
		}
		screenUser(f, drop)
	case "vhosts":
		screenVhost(entry, drop)
		screenVhost(f.Object("metadata"), drop)
	case "permissions", "topic_permissions":
		for _, field := range []string{"configure", "write", "read"} {
			if err := access.CheckPatterns(f.Text(field)); errors.Is(err, errors.ErrUnsupported) {
				entry[field] = ""
				s.Warn("%s allows NOTHING for %s: %v", title, field, err)
			}
		}
	case "policies":
		return screenPolicy(f, drop)
	case "parameters":
		if f.Text("component") == ComponentOperatorPolicy {
			return screenPolicy(&api.Fields{Values: f.Object("value")}, drop)
		}
	case "exchanges", "queues":
		screenDeclaration(f, drop)
		if section == "exchanges" && len(f.Table("arguments").Bytes()) > argumentsMax {
			drop(entry, "arguments", fmt.Sprintf("they have more than %d bytes", argumentsMax))
		}
	case "bindings":
		// RabbitMQ has ignored the selector. In a file that a person wrote, an invalid one is a mistake.
		if arguments := f.Object("arguments"); s.Release != "" && arguments[exchange.ArgSelector] != nil {
			b := exchange.Binding{Source: "any", Destination: "any", Arguments: f.Table("arguments")}
			if err := b.CheckFrom(exchange.Declaration{Type: exchange.Topic}); err != nil {
				drop(arguments, exchange.ArgSelector, err.Error())
			}
		}
	}
	return true
}

func titleOf(section string, f *api.Fields) string {
	kind := strings.NewReplacer("_", " ", "policie", "policy").Replace(strings.TrimSuffix(section, "s"))
	title := fmt.Sprintf("the %s %.255q", kind, f.Text("name"))
	if f.Has("user") {
		title = fmt.Sprintf("the %s of %.255q", kind, f.Text("user"))
	} else if section == "bindings" {
		title = fmt.Sprintf("the binding from %.255q to %.255q", f.Text("source"), f.Text("destination"))
	}
	if f.Has("vhost") {
		title += fmt.Sprintf(" in vhost %.255q", f.Text("vhost"))
	}
	return title
}

// whyUnusable returns the reason for skipping a whole entry, or "".
func whyUnusable(section string, f *api.Fields) string {
	if strings.HasPrefix(section, "polylog_") {
		return ""
	}
	for _, field := range []string{"name", "exchange", "source", "destination", "routing_key"} {
		text, isText := f.Values[field].(string)
		isDefaultExchange := field == "source" || field == "name" && section == "exchanges" // RabbitMQ skips these silently
		switch {
		case len(text) > shortMax:
			return fmt.Sprintf("its %s has more than %d bytes", field, shortMax)
		case isText && text == "" && field == "exchange":
			return "it has no effect, because the default exchange is not a topic exchange"
		case isText && text == "" && field != "routing_key" && !isDefaultExchange:
			return "its " + field + " is empty"
		}
	}
	switch name := f.Text("name"); section {
	case "users":
		if err := (&access.User{Name: name}).Check(); err != nil && f.Has("name") {
			return err.Error() + "; its permissions are skipped too"
		}
	case "vhosts":
		if err := (&access.Vhost{Name: name}).Check(); err != nil && f.Has("name") {
			return err.Error() + "; its contents are skipped too"
		}
	case "policies", "parameters":
		if f.Text("component") == ComponentOperatorPolicy {
			f = &api.Fields{Values: f.Object("value")}
		}
		if err := access.CheckPatterns(f.Text("pattern")); errors.Is(err, errors.ErrUnsupported) {
			return err.Error()
		}
	case "bindings":
		if len(f.Table("arguments").Bytes()) > argumentsMax {
			return fmt.Sprintf("its arguments have more than %d bytes", argumentsMax)
		}
	case "global_parameters":
		if _, err := ReadParameter("", "", name, &api.Fields{Values: f.Values}); err != nil && f.Has("name") {
			return err.Error()
		}
	}
	return ""
}

// dropper removes a field from an object, with a warning.
type dropper func(from object, field, reason string)

// hashedWithMD5 matches the RabbitMQ releases whose exports name no hash algorithm because they
// always used MD5.
var hashedWithMD5 = regexp.MustCompile(`^3\.[0-5]\.`)

var rabbitMQTags = []string{"administrator", "monitoring", "policymaker", "management", "impersonator"}

func screenUser(f *api.Fields, drop dropper) {
	hash := f.Text("password_hash")
	if _, err := auth.ParseHash(hash, f.Text("hashing_algorithm")); err != nil && f.Text("password") == "" {
		if _, notBase64 := base64.StdEncoding.DecodeString(hash); notBase64 == nil {
			drop(f.Values, "password_hash", "no password matches it, because "+err.Error())
			f.Values["password_hash"], f.Values["hashing_algorithm"] = "", auth.RabbitSHA256 // the same form as in an export
		}
	}
	if tags := f.Words("tags"); (&access.User{Name: "any", Tags: tags}).Check() != nil {
		drop(f.Values, "own tags", "there are too many, or one is too long")
		f.Values["tags"] = strings.Join(slices.DeleteFunc(tags, func(tag string) bool { return !slices.Contains(rabbitMQTags, tag) }), ",")
	}
}

// screenVhost screens a vhost's entry or its metadata, which may be nil.
func screenVhost(o object, drop dropper) {
	f := &api.Fields{Values: o}
	if err := (&access.Vhost{Name: "any", Description: f.Text("description")}).Check(); err != nil {
		drop(o, "description", err.Error())
	}
	if err := (&access.Vhost{Name: "any", Tags: f.Words("tags")}).Check(); err != nil {
		drop(o, "tags", err.Error())
	}
	if f.Flag("tracing", false) {
		drop(o, "tracing", "use 'polylog trace' instead")
	}
	if kind := queueTypeOf(f.Text("default_queue_type")); kind != "" {
		o["default_queue_type"] = kind
	} else if !slices.Contains([]string{"", "undefined"}, f.Text("default_queue_type")) {
		drop(o, "default_queue_type", "the type is unknown")
	}
}

// queueTypeOf normalizes a queue type, which may be given as RabbitMQ's module name. It returns ""
// for any other text.
func queueTypeOf(text string) string {
	kind := strings.TrimSuffix(strings.TrimPrefix(text, "rabbit_"), "_queue")
	if kind != "classic" && kind != "quorum" && kind != "stream" {
		return ""
	}
	return kind
}

// screenPolicy returns false if it has removed all keys.
func screenPolicy(f *api.Fields, drop dropper) bool {
	makeWhole(f.Values, "priority")
	definition := f.Object("definition")
	keys := slices.Sorted(maps.Keys(definition))
	for _, key := range keys {
		if text, _ := definition[key].(string); len(text) > shortMax && isShortString(key) {
			drop(definition, key, fmt.Sprintf("it has more than %d bytes", shortMax))
		} else if key == "max-age" && endlessAge.MatchString(text) {
			definition[key] = "1000Y"
		} else if n, _ := definition[key].(json.Number); !strings.ContainsAny(string(n), ".eE") {
			makeWhole(definition, key)
		}
	}
	return len(definition) > 0 || len(keys) == 0
}

// makeWhole rounds a number down to a 64-bit integer. RabbitMQ stores fractions and larger numbers.
func makeWhole(o object, field string) {
	n, isNumber := o[field].(json.Number)
	if _, err := n.Int64(); isNumber && err != nil {
		const largest = 1 << 62
		x, _ := n.Float64() // an overflow returns an infinity
		o[field] = json.Number(strconv.FormatInt(int64(math.Floor(min(max(x, -largest), largest))), 10))
	}
}

func screenDeclaration(f *api.Fields, drop dropper) {
	delete(f.Values, "exclusive") // RabbitMQ does not read this field
	arguments := f.Object("arguments")
	for _, name := range slices.Sorted(maps.Keys(arguments)) {
		text, isText := arguments[name].(string)
		if len(name) > shortMax || isShortString(name) && len(text) > shortMax {
			drop(arguments, name, fmt.Sprintf("it has more than %d bytes", shortMax))
		} else if name == "x-max-age" && endlessAge.MatchString(text) {
			arguments[name] = "1000Y"
		} else if name == "alternate-exchange" && !isText && arguments[name] != nil {
			drop(arguments, name, "it is not a string")
		}
	}
	if kind, _ := arguments[argQueueType].(string); cmp.Or(kind, queueTypeOf(f.Text("type"))) == "quorum" {
		if f.Flag("auto_delete", false) {
			drop(f.Values, "auto_delete", "a quorum queue is never deleted automatically")
		}
		if !f.Flag("durable", true) {
			drop(f.Values, "durable", "a quorum queue is always durable")
		}
	}
}
