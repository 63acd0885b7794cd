package oldimage

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
)

// Err returns why a file that the configuration includes or refers to cannot be read, or nil.
func (r *RabbitMQ) Err() error { return r.err }

// Login returns the default user's name and password. Either is empty if it is not configured.
func (r *RabbitMQ) Login() (user, password Setting, err error) {
	user, userErr := r.c.secret("RABBITMQ_DEFAULT_USER", "RABBITMQ_USERNAME")
	password, err = r.c.secret("RABBITMQ_DEFAULT_PASS", "RABBITMQ_PASSWORD")
	if user.Value != "" || !r.SkipsDefaultUser() {
		user, password = cmp.Or(user, r.Get("default_user")), cmp.Or(password, r.Get("default_pass"))
	}
	for key, s := range map[string]Setting{"default_user": user, "default_pass": password} {
		if s.Source != "" && s.Value == "" {
			err = fmt.Errorf("%s is empty, or refers to a variable that is not set (line %d)", s.Source, r.settings[key].number)
		}
	}
	switch {
	case password == r.Get("default_pass") && strings.HasPrefix(password.Value, "encrypted:"):
		err = errors.New(password.Source + " is encrypted")
	case user.Value == "" && strings.HasPrefix(password.Source, "RABBITMQ_PASSWORD"):
		// Applications often share these variables with the broker. Otherwise this is Bitnami's default.
		user = Setting{cmp.Or(r.c.Env["RABBITMQ_USER"], "user"), "RABBITMQ_USER"}
	case password.Value == "" && !strings.HasPrefix(user.Source, "RABBITMQ_DEFAULT_USER"):
		user = Setting{} // a name alone must not create an administrator with a well-known password
	}
	return user, password, cmp.Or(userErr, err)
}

func (r *RabbitMQ) under(prefix string) []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(r.settings)), func(key string) bool { return !strings.HasPrefix(key, prefix) })
}

func (r *RabbitMQ) Tags() []string {
	keys, tags := r.under("default_user_tags"), []string{}
	for _, key := range keys {
		if r.settings[key].value == "true" {
			tags = append(tags, strings.TrimPrefix(key, "default_user_tags."))
		}
	}
	if len(keys) == 0 {
		return []string{"administrator"}
	}
	return tags
}

// Permission returns the default user's pattern for configure, write or read.
func (r *RabbitMQ) Permission(kind string) string {
	if l, isSet := r.settings["default_permissions."+kind]; isSet {
		return l.value
	}
	return ".*"
}

// Limitation returns a setting that makes the default user less than an administrator with all
// permissions, or "".
func (r *RabbitMQ) Limitation() string {
	for _, key := range r.under("default_permissions.") {
		if r.settings[key].value != ".*" {
			return r.place(key)
		}
	}
	if !slices.Contains(r.Tags(), "administrator") {
		return r.place(r.under("default_user_tags")[0])
	}
	return ""
}

// LoginSource returns the reason why RabbitMQ had no guest for other machines, or "". It matters
// only if Login has no password.
func (r *RabbitMQ) LoginSource() string {
	user, _ := r.c.secret("RABBITMQ_USERNAME") // Login reports the error
	if user = cmp.Or(user, r.Get("default_user")); user.Value != "" && user.Value != "guest" {
		return user.Source
	}
	if user.Value == "" && r.c.Env["RABBITMQ_DEFAULT_USER"] == "" && r.DefinedUsers() == nil && r.c.isDir("/bitnami/rabbitmq") {
		return "Bitnami's image, whose default user is not guest,"
	}
	return r.LocalSource("guest")
}

// LocalSource returns the reason why RabbitMQ refused a user's password from other machines, or "".
func (r *RabbitMQ) LocalSource(user string) string {
	if key := "loopback_users." + user; r.settings[key].value == "true" {
		return r.place(key)
	}
	// RabbitMQ keeps guest local. Only a file in conf.d of the official image changes that.
	if user == "guest" && r.settings["loopback_users"].value != "none" && r.settings["loopback_users.guest"].value != "false" {
		if mounts := r.c.mounts(); mounts["/etc/rabbitmq"].byUser || mounts["/etc/rabbitmq/conf.d"].byUser {
			return "/etc/rabbitmq, which lacks 'loopback_users.guest = false',"
		}
	}
	return cmp.Or(r.lacking("auth_backends", "internal", "rabbit_auth_backend_internal"), r.lacking("auth_mechanisms", "PLAIN"))
}

// lacking returns the position of a list that has none of the given entries, or "". An entry that
// is split into .authn and .authz counts only if both halves have such a value.
func (r *RabbitMQ) lacking(list string, entries ...string) string {
	keys := r.under(list)
	for _, key := range keys {
		entry := strings.TrimSuffix(strings.TrimSuffix(key, ".authn"), ".authz")
		value := r.settings[key].value
		if slices.Contains(entries, value) && !slices.ContainsFunc([]string{entry, entry + ".authn", entry + ".authz"}, func(half string) bool {
			l, isSet := r.settings[half]
			return isSet && l.value != value
		}) {
			return ""
		}
	}
	if len(keys) == 0 {
		return ""
	}
	return r.place(keys[0])
}

// ClosedListener returns the setting that kept other machines from using a port without TLS, or "".
// The prefix is "" for AMQP and "mqtt." for MQTT.
func (r *RabbitMQ) ClosedListener(prefix, port string) string {
	for _, key := range r.under(prefix + "listeners.ssl.") {
		if value := r.settings[key].value; value == port || strings.HasSuffix(value, ":"+port) {
			return r.place(key)
		}
	}
	for _, key := range []string{"connection_max", "ranch_connection_max"} {
		if admitsNobody(prefix+key, r.settings[prefix+key].value) {
			return r.place(prefix + key)
		}
	}
	keys := r.under(prefix + "listeners.tcp")
	isOpen := func(key string) bool { value := r.settings[key].value; return value != "none" && !isLoopback(value) }
	switch {
	case prefix == "" && isLoopback(r.c.Env["RABBITMQ_NODE_IP_ADDRESS"]):
		return "RABBITMQ_NODE_IP_ADDRESS"
	case r.settings[prefix+"listeners.tcp"].value == "none":
		return r.place(prefix + "listeners.tcp")
	case len(keys) > 0 && !slices.ContainsFunc(keys, isOpen):
		return r.place(keys[0])
	}
	return ""
}

// ClosedManagement is like ClosedListener, for the management API. RabbitMQ opens its plaintext
// listener next to a TLS listener only if both are configured.
func (r *RabbitMQ) ClosedManagement(port string) string {
	hasPlain := len(r.under("management.tcp.")) > 0 || r.settings["management.listener.port"].value != "" && r.settings["management.listener.ssl"].value != "true"
	for _, key := range r.under("management.") {
		switch value := r.settings[key].value; {
		case key == "management.ssl.port" && (value == port || !hasPlain),
			key == "management.listener.ssl" && value == "true" && (!hasPlain || r.settings["management.listener.port"].value == port),
			key == "management.disable_basic_auth" && value == "true",
			(key == "management.tcp.ip" || key == "management.listener.ip") && isLoopback(value):
			return r.place(key)
		}
	}
	return ""
}
