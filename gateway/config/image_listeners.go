package config

import (
	"cmp"
	"fmt"
	"net"
	"slices"
	"strings"
)

// imageKafkaListen is the Dockerfile's kafka.listen, which counts as a default.
const imageKafkaListen = ":9092"

// readListeners applies the listeners of Kafka's images, except the controller's. It also skips TLS
// listeners, because Polylog cannot read their key stores.
func (e imageEnv) readListeners() {
	listen, advertise := e.kafkaName("LISTENERS"), e.kafkaName("ADVERTISED_LISTENERS")
	protocols, controllers := e.kafkaName("LISTENER_SECURITY_PROTOCOL_MAP"), e.kafkaName("CONTROLLER_LISTENER_NAMES")
	all := []string{listen, advertise, protocols, controllers}
	if key := e.ownListenerKey(); key != "" {
		e.override(key, all...)
		return
	}
	given, advertised := splitEndpoints(e.values[listen]), splitEndpoints(e.values[advertise])
	if host := e.kafkaName("ADVERTISED_HOST_NAME"); advertised == nil && e.values[host] != "" {
		port, advertisedPort := e.kafkaName("PORT"), e.kafkaName("ADVERTISED_PORT")
		advertise, all = host, append(all, host, port, advertisedPort)
		if given == nil {
			listen, given = host, []endpoint{{"plaintext", ":" + cmp.Or(e.values[port], imageKafkaListen[1:])}}
		}
		number := cmp.Or(e.values[advertisedPort], strings.TrimPrefix(given[0].port(), ":"))
		advertised = []endpoint{{given[0].name, net.JoinHostPort(e.values[host], number)}}
	}
	if given == nil { // Kafka's images then listen on the advertised ports
		listen = advertise
		for _, a := range advertised {
			given = append(given, endpoint{a.name, a.port()})
		}
	}
	var listeners, addresses []string
	for _, l := range given {
		if slices.Contains(e.list(controllers), l.name) {
			continue
		}
		if protocol := protocolOf(l.name, e.list(protocols)); protocol != "plaintext" && protocol != "sasl_plaintext" {
			warning := fmt.Sprintf("the listener %q of %s was ignored, because it is not PLAINTEXT or SASL_PLAINTEXT: use "+
				"kafka.listen_tls for TLS", strings.ToUpper(l.name), listen)
			e.c.Warnings = append(e.c.Warnings, warning)
			e.report(warning)
			continue
		}
		if slices.ContainsFunc(listeners, func(other string) bool { return strings.HasSuffix(other, l.port()) }) {
			e.ignore("two listeners have the same port", all...)
			return
		}
		// kafka.listen refuses this name, because a name alone does not require a login.
		name := strings.Replace(l.name, "sasl_plaintext", "sasl-plaintext", 1)
		listeners = append(listeners, name+"://"+l.bindable())
		for _, a := range advertised {
			switch {
			case a.name != l.name, a.address == a.port(): // without a host, the broker chooses one
			case strings.Contains(a.address, "{"):
				e.report(fmt.Sprintf("%s has a placeholder that is not filled in, so the advertised address is a guess", advertise))
			default:
				addresses = append(addresses, name+"://"+a.address)
			}
		}
	}
	if listeners == nil {
		e.ignore("no unencrypted client listener is defined", all...)
		return
	}
	// The port that the image exposes stays open, unless the variables use it for another listener.
	if e.c.Kafka.Listen == imageKafkaListen && !slices.ContainsFunc(given, func(l endpoint) bool { return l.port() == imageKafkaListen }) {
		listeners = append(listeners, "polylog://"+imageKafkaListen)
	}
	at, as := strings.Join(listeners, ","), strings.Join(addresses, ",")
	if err := cmp.Or(checkValue("kafka.listen", at), checkValue("kafka.advertise", as)); err != nil {
		e.ignore("an entry is wrong: "+err.Error(), all...)
		return
	}
	e.c.Kafka.Listen, e.c.sources["kafka.listen"] = at, listen
	if as != "" {
		e.c.Kafka.Advertise, e.c.sources["kafka.advertise"] = as, advertise
	}
	e.follow(all...)
}

// ownListenerKey returns a key about Kafka's listeners that the operator has set, or "".
func (e imageEnv) ownListenerKey() string {
	for _, key := range []string{"kafka.listen", "kafka.advertise", "kafka.listen_tls"} {
		isImages := e.c.sources[key] == EnvPrefix+"KAFKA_LISTEN" && e.c.Kafka.Listen == imageKafkaListen
		if e.c.sources[key] != "" && !isImages {
			return key
		}
	}
	return ""
}

// kafkaName returns the actual name of a Kafka variable, which depends on the image.
func (e imageEnv) kafkaName(suffix string) string {
	if e.values[bitnamiPrefix+suffix] != "" {
		return bitnamiPrefix + suffix
	}
	return "KAFKA_" + suffix
}

// list returns the entries of a variable, in lower case and without spaces.
func (e imageEnv) list(name string) []string { return splitList(e.values[name]) }

func splitList(value string) []string {
	return strings.Split(strings.ToLower(strings.Join(strings.Fields(value), "")), ",")
}

// protocolOf looks up a listener in a list of NAME:PROTOCOL. A listener without an entry has its
// name as its protocol.
func protocolOf(listener string, entries []string) string {
	for _, entry := range entries {
		if protocol, found := strings.CutPrefix(entry, listener+":"); found {
			return protocol
		}
	}
	return listener
}

// bindable removes a container's host name from an address, because this one's may differ.
func (e endpoint) bindable() string {
	if host, _, err := net.SplitHostPort(e.address); err == nil && host != "localhost" && net.ParseIP(host) == nil {
		return e.port()
	}
	return e.address
}

func (e endpoint) port() string { return e.address[max(0, strings.LastIndex(e.address, ":")):] }
