package cli

import (
	"bytes"
	"encoding/json"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"

	"github.com/polylog-broker/polylog/gateway/auth"
	"github.com/polylog-broker/polylog/gateway/config"
	"github.com/polylog-broker/polylog/viewlayer/policy"
	"github.com/polylog-broker/polylog/viewlayer/vhostquota"
)

// RabbitMQ stops an import at the first entry that it refuses. These tables describe what RabbitMQ
// 4.2 accepts.
var (
	// argumentTypes lists the queue types that accept each argument. All types accept the arguments
	// that are not listed.
	argumentTypes = map[string]string{
		"x-expires": "classic quorum", "x-message-ttl": "classic quorum", "x-max-length": "classic quorum",
		"x-overflow": "classic quorum", "x-single-active-consumer": "classic quorum",
		"x-dead-letter-exchange": "classic quorum", "x-dead-letter-routing-key": "classic quorum",
		"x-max-priority": "classic", "x-queue-mode": "classic", "x-queue-version": "classic", "x-queue-master-locator": "classic",
		"x-dead-letter-strategy": "quorum", "x-delivery-limit": "quorum", "x-quorum-initial-group-size": "quorum",
		"x-max-in-memory-length": "quorum", "x-max-in-memory-bytes": "quorum",
		"x-max-age": "stream", "x-stream-max-segment-size-bytes": "stream", "x-stream-filter-size-bytes": "stream",
		"x-initial-cluster-size": "stream",
	}
	policyKeys, operatorPolicyKeys = exportedKeys(false), exportedKeys(true)
	// valueChecks validates the arguments and policy keys that Polylog ignores, and therefore has not
	// validated. An argument's name is the key with the prefix "x-".
	valueChecks = map[string]func(any) bool{
		"queue-mode": isOneOf("default", "lazy"), "queue-version": isWithin(1, 2),
		"queue-leader-locator": isLocator, "queue-master-locator": isLocator,
		"target-group-size": isPositive, "quorum-target-group-size": isPositive,
		"quorum-initial-group-size": isPositive, "initial-cluster-size": isPositive,
		"max-in-memory-length": isWithin(0, math.MaxInt64), "max-in-memory-bytes": isWithin(0, math.MaxInt64),
		"stream-filter-size-bytes": isWithin(16, 255),
	}
	isLocator  = isOneOf("client-local", "balanced", "random", "least-leaders", "min-masters")
	isPositive = isWithin(1, math.MaxInt64)
	// pluginOf maps an exchange type, component or policy key to the RabbitMQ plugin that provides it.
	pluginOf = map[string]string{
		"x-consistent-hash": "rabbitmq_consistent_hash_exchange", "x-random": "rabbitmq_random_exchange",
		"x-delayed-message": "rabbitmq_delayed_message_exchange", "shovel": "rabbitmq_shovel",
		"x-federation-upstream": "rabbitmq_federation", "federation-upstream": "rabbitmq_federation",
		"federation-upstream-set": "rabbitmq_federation", "federation-upstream-pattern": "rabbitmq_federation",
	}
)

// exportedKeys omits the policy keys that RabbitMQ 4.2 does not have, although other releases do.
func exportedKeys(operator bool) []string {
	return slices.DeleteFunc(policy.SharedKeys(operator), func(key string) bool {
		return strings.HasPrefix(key, "ha-") || strings.HasPrefix(key, "delayed-retry-")
	})
}

func isOneOf(values ...any) func(any) bool {
	return func(v any) bool { return slices.Contains(values, v) }
}

func isWithin(least, most int64) func(any) bool {
	return func(v any) bool {
		number, _ := v.(json.Number)
		n, err := number.Int64()
		return err == nil && least <= n && n <= most
	}
}

// hasNull reports whether a value is null or contains a null. RabbitMQ accepts no null in a table.
func hasNull(v any) bool {
	switch v := v.(type) {
	case []any:
		return slices.ContainsFunc(v, hasNull)
	case map[string]any:
		return slices.ContainsFunc(slices.Collect(maps.Values(v)), hasNull)
	}
	return v == nil
}

// definition is an entry of a definitions file, or a table in one.
type definition map[string]any

func (d definition) text(field string) string {
	text, _ := d[field].(string)
	return text
}

func (d definition) table(field string) definition {
	table, _ := d[field].(map[string]any)
	return table
}

func (d definition) named(kind string) string {
	if d["vhost"] == nil {
		return fmt.Sprintf("%s %q", kind, d.text("name"))
	}
	return fmt.Sprintf("%s %q in vhost %q", kind, d.text("name"), d.text("vhost"))
}

// trimming removes everything from a definitions file that RabbitMQ would reject.
type trimming struct {
	file    definition
	plugins []string
	warn    func(string)
	queues  map[string]int64 // number of queues per vhost
}

// forRabbitMQ returns a version of the file that RabbitMQ accepts with these plugins, and warns
// about each omission.
func forRabbitMQ(text []byte, plugins []string, caller string, warn func(string)) ([]byte, error) {
	t := &trimming{plugins: plugins, warn: warn, queues: map[string]int64{}}
	decoder := json.NewDecoder(bytes.NewReader(text))
	decoder.UseNumber()
	if err := decoder.Decode(&t.file); err != nil {
		return nil, err
	}
	delete(t.file, "polylog_left_out") // the command has already warned about these entries
	delete(t.file, "polylog_warnings")
	for _, section := range slices.Sorted(maps.Keys(t.file)) {
		if strings.HasPrefix(section, "polylog_") {
			delete(t.file, section)
			t.leave("the list "+section, "RabbitMQ has no such definitions")
		}
	}
	t.leaveUser(config.GuestUser, "it is built in here, and RabbitMQ may have deleted it or changed its password")
	t.leaveUser(caller, "an import does not change the user who runs it, so RabbitMQ may know it with another password")
	t.filter("users", t.trimUser)
	t.filter("permissions", t.trimPermission)
	t.filter("topic_permissions", t.trimPermission)
	t.trimTopology()
	t.filter("policies", func(p definition) bool { return t.trimPolicy(p.named("policy"), p, policyKeys) })
	t.filter("parameters", t.trimParameter)
	text, err := json.Marshal(t.file)
	return append(text, '\n'), err
}

func (t *trimming) filter(section string, keep func(definition) bool) {
	if entries, isList := t.file[section].([]any); isList {
		t.file[section] = slices.DeleteFunc(entries, func(entry any) bool {
			d, _ := entry.(map[string]any)
			return !keep(d)
		})
	}
}

// leave warns that an entry is omitted, and returns false for use in filter.
func (t *trimming) leave(what, why string) bool {
	t.warn(what + " is left out: " + why)
	return false
}

// hasPlugin reports whether a feature needs no plugin, or its plugin is enabled. If not, it warns
// that the entry is omitted.
func (t *trimming) hasPlugin(what, feature string) bool {
	plugin := pluginOf[feature]
	return plugin == "" || slices.Contains(t.plugins, plugin) || t.leave(what, "-plugins "+plugin+" keeps it")
}

// leaveUser removes a user that may not have come from RabbitMQ, together with its permissions.
func (t *trimming) leaveUser(name, why string) {
	t.filter("users", func(u definition) bool {
		return u.text("name") != name || t.leave(u.named("user")+", with its permissions,", why)
	})
	for _, section := range []string{"permissions", "topic_permissions"} {
		t.filter(section, func(p definition) bool { return p.text("user") != name })
	}
}

// trimUser removes a hash that RabbitMQ cannot read. The user stays, as permissions name it.
func (t *trimming) trimUser(u definition) bool {
	if algorithm := u.text("hashing_algorithm"); u.text("password_hash") != "" && !strings.HasPrefix(algorithm, "rabbit_") {
		u["password_hash"], u["hashing_algorithm"] = "", auth.RabbitSHA256
		t.leave("the password of "+u.named("user"), "RabbitMQ cannot read a hash of "+algorithm+", so set it there again")
	}
	return true
}

// trimValues removes the values that RabbitMQ rejects from a table of arguments or policy keys.
func (t *trimming) trimValues(what string, table definition, prefix string) {
	for _, name := range slices.Sorted(maps.Keys(table)) {
		key, isKnown := strings.CutPrefix(name, prefix)
		if isValid := valueChecks[key]; hasNull(table[name]) || isKnown && isValid != nil && !isValid(table[name]) {
			delete(table, name)
			t.leave(name+" of "+what, "RabbitMQ refuses its value")
		}
	}
}

func (t *trimming) trimTopology() {
	isReplicated := map[[2]string]bool{}
	t.filter("queues", func(q definition) bool {
		t.queues[q.text("vhost")]++
		arguments := q.table("arguments")
		t.trimValues(q.named("queue"), arguments, "x-")
		kind := arguments.text("x-queue-type")
		isReplicated[[2]string{q.text("vhost"), q.text("name")}] = kind == "quorum" || kind == "stream"
		for _, name := range slices.Sorted(maps.Keys(arguments)) {
			if types, known := argumentTypes[name]; known && !strings.Contains(types, kind) {
				delete(arguments, name)
				t.leave(name+" of "+q.named("queue"), "RabbitMQ refuses it for the type "+kind)
			}
		}
		return true
	})
	left, isLocal := map[[2]string]bool{}, map[[2]string]bool{}
	t.filter("exchanges", func(x definition) bool {
		what := x.named("exchange") + ", with its bindings,"
		served := t.hasPlugin(what, x.text("type")) &&
			(x.text("type") != "x-delayed-message" || t.hasPlugin(what, x.table("arguments").text("x-delayed-type")))
		if served && x.text("type") == "x-federation-upstream" && x.table("arguments")["x-max-hops"] == nil {
			served = t.leave(what, "RabbitMQ wants the argument x-max-hops")
		}
		if served {
			t.trimValues(x.named("exchange"), x.table("arguments"), "x-")
		}
		key := [2]string{x.text("vhost"), x.text("name")}
		left[key], isLocal[key] = !served, x.text("type") == "x-local-random"
		return served
	})
	t.filter("bindings", func(b definition) bool {
		isLeft := func(field string) bool { return left[[2]string{b.text("vhost"), b.text(field)}] }
		toExchange := b.text("destination_type") == "exchange"
		what := fmt.Sprintf("the binding from %q to %q in vhost %q", b.text("source"), b.text("destination"), b.text("vhost"))
		switch {
		case isLeft("source") || toExchange && isLeft("destination"):
			return false
		case hasNull(map[string]any(b.table("arguments"))): // without that argument, the binding would match other messages
			return t.leave(what, "RabbitMQ refuses a null argument")
		case !isLocal[[2]string{b.text("vhost"), b.text("source")}]:
		case toExchange || isReplicated[[2]string{b.text("vhost"), b.text("destination")}]:
			return t.leave(what, "RabbitMQ binds only classic queues to x-local-random")
		case b.text("routing_key") != "":
			b["routing_key"] = ""
			t.leave("the key of "+what, "x-local-random ignores it, and RabbitMQ refuses it")
		}
		return true
	})
}

// trimPolicy removes the keys that RabbitMQ rejects, and reports whether any key remains.
func (t *trimming) trimPolicy(what string, policy definition, known []string) bool {
	if !t.hasPCREPattern(what, policy) {
		return false
	}
	keys := policy.table("definition")
	t.trimValues(what, keys, "")
	// RabbitMQ accepts a larger size as a queue argument, so this rule cannot be in valueChecks.
	if key := "stream-max-segment-size-bytes"; isWithin(3e9+1, math.MaxInt64)(keys[key]) {
		delete(keys, key)
		t.leave(key+" of "+what, "RabbitMQ refuses its value")
	}
	for _, key := range slices.Sorted(maps.Keys(keys)) {
		if pluginOf[key] == "" && !slices.Contains(known, key) {
			t.leave(key+" of "+what, "RabbitMQ does not have it")
			delete(keys, key)
		} else if !t.hasPlugin(key+" of "+what, key) {
			delete(keys, key)
		}
	}
	return len(keys) > 0 || t.leave(what, "none of its keys remains")
}

// trimLimits removes Polylog's quotas, and a queue limit that the vhost already exceeds. It reports
// whether any limit remains.
func (t *trimming) trimLimits(vhost string, limits definition) bool {
	for _, name := range vhostquota.LimitNames() {
		if _, isSet := limits[name]; isSet {
			delete(limits, name)
			t.leave(fmt.Sprintf("%s of vhost %q", name, vhost), "RabbitMQ does not have it")
		}
	}
	if n := t.queues[vhost]; isWithin(0, n-1)(limits["max-queues"]) {
		delete(limits, "max-queues")
		t.leave(fmt.Sprintf("max-queues of vhost %q", vhost), fmt.Sprintf("RabbitMQ would refuse some of its %d queues", n))
	}
	return len(limits) > 0
}

func (t *trimming) trimParameter(p definition) bool {
	switch component := p.text("component"); {
	case component == "operator_policy":
		return t.trimPolicy(p.named("operator policy"), p.table("value"), operatorPolicyKeys)
	case component == "vhost-limits":
		return t.trimLimits(p.text("vhost"), p.table("value"))
	case pluginOf[component] == "":
		return slices.Contains(t.plugins, component) || t.leave(p.named(component), "it needs a plugin; -plugins "+component+" keeps it")
	default:
		return t.hasPlugin(p.named(component), component)
	}
}
