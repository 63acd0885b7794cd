package config

import (
	"cmp"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/polylog-broker/polylog/gateway/config/oldimage"
)

// loginRemedy is appended to the message about a login that cannot be set up.
const loginRemedy = "correct that, or define the users in " + EnvPrefix + "USERS"

var (
	// rabbitMQPassword matches the variables from which an entrypoint may have set the password.
	rabbitMQPassword = regexp.MustCompile(`^RABBITMQ_(DEFAULT_|ADMIN_)?PASS`)
	// userVariable matches the variables that the users setting replaces.
	userVariable = regexp.MustCompile(`^RABBITMQ_(DEFAULT_)?(USER|PASS)|^KAFKA_CLIENT_(USERS|PASSWORDS)|_JAAS_CONFIG$`)
)

// readLogins applies the old broker's users and its login requirements.
func (e imageEnv) readLogins(rabbitMQ *oldimage.RabbitMQ) {
	c, vhostOfUser := e.c, ""
	for _, vhost := range []oldimage.Setting{
		{Value: e.values[DefaultVhostEnv], Source: DefaultVhostEnv}, {Value: e.values["RABBITMQ_VHOST"], Source: "RABBITMQ_VHOST"}, rabbitMQ.Get("default_vhost"),
	} {
		if vhost.Value != "" && !slices.Contains(c.Vhosts, vhost.Value) {
			c.Vhosts, c.sources["vhosts"] = append(c.Vhosts, vhost.Value), cmp.Or(c.sources["vhosts"], vhost.Source)
		}
		vhostOfUser = cmp.Or(vhostOfUser, vhost.Value)
		e.follow(vhost.Source)
	}
	e.readMQTTLogins(rabbitMQ)
	if c.sources["users"] != "" {
		e.override("users", e.matching(userVariable)...)
		return
	}
	e.readDefaultUser(rabbitMQ, vhostOfUser)
	if c.OldImage.Kafka.Source != "" {
		e.readKafkaUsers()
	}
}

// readHTTPMethod keeps the method with which RabbitMQ asked an HTTP service, which may serve no
// other.
func (e imageEnv) readHTTPMethod(rabbitMQ *oldimage.RabbitMQ) {
	const key = "logins.http.method"
	method := rabbitMQ.Get("auth_http.http_method")
	source := cmp.Or(method.Source, rabbitMQ.Get("auth_http.user_path").Source)
	if source != "" && e.c.sources[key] == "" && !strings.EqualFold(method.Value, "post") {
		e.c.Logins.HTTP.Method, e.c.sources[key] = "get", source
	}
}

// readDefaultUser applies the default user that RabbitMQ creates in a vhost when it first starts.
func (e imageEnv) readDefaultUser(rabbitMQ *oldimage.RabbitMQ, vhost string) {
	user, secret, err := rabbitMQ.Login()
	name, password := cmp.Or(user.Value, GuestUser), cmp.Or(secret.Value, GuestUser)
	switch unread := e.matching(rabbitMQPassword); {
	case rabbitMQ.Err() != nil || err != nil:
		e.wrong("%w; %s", cmp.Or(rabbitMQ.Err(), err), loginRemedy)
	case name == GuestUser && password == GuestUser: // everybody knows this password, so guest stays local
		e.c.OldImage.RabbitMQLogin = rabbitMQ.LoginSource()
		if place := rabbitMQ.Limitation(); place != "" && !rabbitMQ.Replaces(name) { // the built-in guest has no limits
			e.restrict(place)
		}
	case secret.Value == "" && unread != nil:
		e.wrong("%s is not supported, so the user %q would have the password guest: set %s", unread[0], name, DefaultPasswordEnv)
	default:
		u := User{Name: name, Password: password, Vhosts: []string{AnyVhost}, Tags: rabbitMQ.Tags()}
		if rabbitMQ.Limitation() != "" {
			u.Vhosts = []string{}
			u.Permissions = []Permission{{cmp.Or(vhost, "/"), rabbitMQ.Permission("configure"), rabbitMQ.Permission("write"), rabbitMQ.Permission("read")}}
		}
		if place := rabbitMQ.LocalSource(name); place != "" {
			u.LoopbackOnly = true
			e.report(fmt.Sprintf("because of %s, the user %q can log in only inside the container; remove that setting, or set users", place, name))
		}
		e.c.Users, e.c.sources["users"] = []User{u}, cmp.Or(user.Source, DefaultUserEnv)+" and "+cmp.Or(secret.Source, DefaultPasswordEnv)
		if e.yieldToDefinitions(rabbitMQ, name, secret.Source) {
			break
		}
		if secret.Value == "" {
			e.report(user.Source + " comes without " + DefaultPasswordEnv + ", so that administrator has the default password")
		}
		if strings.HasSuffix(secret.Source, "_FILE") && secret.Value != strings.TrimSpace(secret.Value) {
			e.report("the password in " + secret.Source + " begins or ends with white space, which clients must send too")
		}
	}
	// Any configured user keeps guest local, even if RabbitMQ ignored that user because of the
	// definitions.
	source, isFixed := cmp.Or(e.c.sources["users"], e.c.OldImage.RabbitMQLogin), name == GuestUser && password != GuestUser && !e.c.OldImage.YieldsToDefinitions
	if source != "" && !isFixed && rabbitMQ.Replaces(GuestUser) && rabbitMQ.LocalSource(GuestUser) == "" {
		e.report("because of " + source + ", the user guest of the definitions can log in only inside the container")
	}
	e.follow(user.Source, secret.Source)
}

// yieldToDefinitions reports whether the definitions' user of the same name replaces the default
// user, as in RabbitMQ. An administrator keeps the password of Bitnami's variables, which that
// image sets after the import. So does guest, who could otherwise not log in from other machines.
func (e imageEnv) yieldToDefinitions(rabbitMQ *oldimage.RabbitMQ, name, passwordSource string) bool {
	old, source := &e.c.OldImage, e.c.sources["users"]
	keepsPassword := name == GuestUser || strings.HasPrefix(passwordSource, "RABBITMQ_PASSWORD")
	switch isOwn := e.c.sources["definitions"] != ""; {
	case !isOwn && rabbitMQ.Replaces(name) && !(keepsPassword && rabbitMQ.DefinesAdministrator(name)):
		old.YieldsToDefinitions = true
	case slices.Contains(rabbitMQ.DefinedUsers(), name):
		e.report(fmt.Sprintf("the user %q in the definitions is replaced by the administrator from %s", name, source))
	case !isOwn && rabbitMQ.SkipsDefaultUser():
		old.DefaultUserIsLocal = true
	}
	return old.YieldsToDefinitions
}

// findLocalUsers records the definitions' users that RabbitMQ allowed only on the loopback
// interface.
func (e imageEnv) findLocalUsers(rabbitMQ *oldimage.RabbitMQ) {
	old, names := &e.c.OldImage, map[string][]string{}
	for _, name := range old.DefinedUsers {
		if place := rabbitMQ.LocalSource(name); place != "" && name != GuestUser {
			old.LocalUsers, names[place] = append(old.LocalUsers, name), append(names[place], name)
		}
	}
	for _, place := range slices.Sorted(maps.Keys(names)) {
		e.report(fmt.Sprintf("because of %s, these users can log in only inside the container until you remove it: %.500s", place, strings.Join(names[place], ", ")))
	}
}

func (e imageEnv) readMQTTLogins(rabbitMQ *oldimage.RabbitMQ) {
	m := e.container.ReadMosquitto()
	login, isOwn := m.LoginSource, e.c.MQTT.Anonymous != "auto"
	if s := rabbitMQ.Get("mqtt.allow_anonymous"); s.Value == "false" {
		login = cmp.Or(login, s.Source)
	}
	switch {
	case login == "":
	case !isOwn:
		e.c.MQTT.Anonymous, e.c.sources["mqtt.anonymous"] = "none", login
	case e.c.MQTT.Anonymous != "none":
		e.report(login + " requires a login, but mqtt.anonymous overrides it")
		m.LoginSource = ""
	}
	if m.AnonymousSource != "" && !isOwn {
		e.c.OldImage.Anonymous = append(e.c.OldImage.Anonymous, "mqtt")
		e.report(m.AnonymousSource + " does not admit clients from other machines; set mqtt.anonymous")
	}
	e.report(m.Ignored()...)
	e.c.OldImage.Mosquitto = m
}

// kafkaSettings returns a function that looks up a key of Kafka in the variables and the files.
func (e imageEnv) kafkaSettings() func(key string) oldimage.Setting {
	properties := e.container.KafkaProperties()
	return func(key string) oldimage.Setting {
		if name := e.kafkaName(strings.ToUpper(strings.ReplaceAll(key, ".", "_"))); e.values[name] != "" {
			return oldimage.Setting{Value: e.values[name], Source: name}
		}
		return properties[key]
	}
}

// applyKafkaAuthorizer leaves full access only to the super users if Kafka denied by default. The
// ACLs were in Kafka's data, which the image does not read.
func (e imageEnv) applyKafkaAuthorizer(k *oldimage.KafkaLogins) {
	get := e.kafkaSettings()
	authorizer, superUsers := get("authorizer.class.name"), get("super.users")
	if authorizer.Value == "" || strings.EqualFold(strings.Trim(get("allow.everyone.if.no.acl.found").Value, `"' `), "true") {
		return
	}
	k.NeedACLs = slices.Sorted(maps.Keys(k.Passwords))
	for entry := range strings.SplitSeq(superUsers.Value, ";") {
		k.NeedACLs = slices.DeleteFunc(k.NeedACLs, func(name string) bool { return strings.Trim(entry, `"' `) == "User:"+name })
	}
	e.follow(superUsers.Source)
	if len(k.NeedACLs) > 0 {
		e.report(fmt.Sprintf("because of %s, these users have only the access that new ACLs give them: %.500s", authorizer.Source, strings.Join(k.NeedACLs, ", ")))
	}
}

// findKafkaLogins records which declared listeners require a login. The requirement applies even if
// the declarations are otherwise ignored. It returns the declaration of each port that had TLS.
func (e imageEnv) findKafkaLogins() (isDeclared bool, tls map[string]string) {
	get := e.kafkaSettings()
	declared := cmp.Or(get("listeners"), get("advertised.listeners"))
	if isDeclared = declared.Value != ""; !isDeclared { // the protocol map can give Kafka's default listener a login
		declared = oldimage.Setting{Value: "plaintext://:" + cmp.Or(get("port").Value, imageKafkaListen[1:]), Source: get("listener.security.protocol.map").Source}
	}
	if e.values[e.kafkaName("LISTENERS")] == "" && e.values[e.kafkaName("ADVERTISED_LISTENERS")] != "" {
		declared.Value += "," + get("advertised.listeners").Value // readListeners opens these ports
	}
	k, tls := oldimage.KafkaLogins{Required: map[string]bool{}}, map[string]string{}
	unsupported := false
	for _, l := range splitEndpoints(strings.Trim(declared.Value, `"'`)) {
		if slices.Contains(splitList(get("controller.listener.names").Value), l.name) {
			continue
		}
		protocol := protocolOf(l.name, splitList(get("listener.security.protocol.map").Value))
		clientAuth := cmp.Or(get("listener.name."+l.name+".ssl.client.auth"), get("ssl.client.auth"), get("tls.client.auth"))
		port := strings.TrimPrefix(l.port(), ":")
		if strings.HasPrefix(protocol, "sasl") || protocol == "ssl" && strings.EqualFold(clientAuth.Value, "required") {
			k.Source, k.Required[port] = declared.Source, true
		} else if protocol == "plaintext" && !k.Required[port] {
			k.Required[port] = false
		}
		if strings.HasSuffix(protocol, "ssl") {
			tls[port] = "TLS in " + declared.Source
		}
		unsupported = unsupported || protocol != "plaintext" && protocol != "sasl_plaintext"
	}
	if k.Source != "" {
		e.c.OldImage.Kafka = k
	}
	hasPlaintext := slices.Contains(slices.Collect(maps.Values(k.Required)), false)
	if hasPlaintext && isDeclared {
		e.c.OldImage.Anonymous = append(e.c.OldImage.Anonymous, "kafka")
	}
	if unsupported && !hasPlaintext {
		e.restrict(declared.Source + ", which has no PLAINTEXT listener for clients,")
	}
	return isDeclared, tls
}

func (e imageEnv) readKafkaUsers() {
	k := &e.c.OldImage.Kafka
	passwords, variables, err := e.container.KafkaPasswords()
	for _, name := range slices.Sorted(maps.Keys(passwords)) {
		err = cmp.Or(err, users{&[]User{{Name: name, Password: passwords[name]}}}.check())
		if slices.ContainsFunc(e.c.Users, func(u User) bool { return u.Name == name && (u.Password != passwords[name] || name == GuestUser) }) {
			e.report(fmt.Sprintf("Kafka's user %q was not imported, because Polylog has a user of that name", name))
		}
	}
	if err != nil {
		e.wrong("%s requires a login: %w; %s", k.Source, err, loginRemedy)
	}
	k.Passwords = passwords
	e.applyKafkaAuthorizer(k)
	e.follow(variables...)
	isUnusual := func(mechanism string) bool { return mechanism != "plain" && !strings.HasPrefix(mechanism, "scram-") }
	if name := e.kafkaName("SASL_ENABLED_MECHANISMS"); !slices.ContainsFunc(e.list(name), isUnusual) {
		e.follow(name)
	}
}
