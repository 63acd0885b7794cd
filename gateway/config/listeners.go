package config

import (
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
)

// KafkaListener is one entry of kafka.listen, with its entry of kafka.advertise.
type KafkaListener struct {
	Name      string // in lower case; empty for a plain address
	Listen    string
	Advertise string // empty: not configured
}

// Listeners returns the listeners in the order of kafka.listen.
func (k *Kafka) Listeners() []KafkaListener { return pairEndpoints(k.Listen, k.Advertise) }

// ListenersTLS returns the listeners in the order of kafka.listen_tls.
func (k *Kafka) ListenersTLS() []KafkaListener { return pairEndpoints(k.ListenTLS, k.AdvertiseTLS) }

func pairEndpoints(listen, advertise string) (all []KafkaListener) {
	for _, e := range splitEndpoints(listen) {
		l := KafkaListener{Name: e.name, Listen: e.address}
		for _, a := range splitEndpoints(advertise) {
			if a.name == l.Name {
				l.Advertise = a.address
			}
		}
		all = append(all, l)
	}
	return all
}

type endpoint struct{ name, address string }

// splitEndpoints reads a list of ADDRESS or NAME://ADDRESS. Names ignore case, as in Kafka.
func splitEndpoints(list string) (all []endpoint) {
	if list == "" {
		return nil
	}
	for entry := range strings.SplitSeq(list, ",") {
		e := endpoint{address: strings.TrimSpace(entry)}
		if name, address, named := strings.Cut(e.address, "://"); named && name != "" {
			e = endpoint{strings.ToLower(name), address}
		}
		all = append(all, e)
	}
	return all
}

// endpoints is a setting whose value is a single V, or a list of named ones.
type endpoints[V interface {
	address | advertised
	allowed() string
	check() error
}] struct{ to *string }

func (v endpoints[V]) parse(s string) error { *v.to = s; return nil }
func (v endpoints[V]) text() string         { return *v.to }
func (v endpoints[V]) allowed() string {
	return V{v.to}.allowed() + "; or NAME://HOST:PORT for each listener, separated by commas"
}

// isEndpoints reports whether a value is a list of addresses, which a file may give as a YAML list.
func isEndpoints(v value) bool {
	switch v.(type) {
	case endpoints[address], endpoints[advertised]:
		return true
	}
	return false
}

var listenerName = regexp.MustCompile(`^[a-z0-9_-]{0,64}$`)

func (v endpoints[V]) check() error {
	all := splitEndpoints(*v.to)
	for i, e := range all {
		switch {
		case e.address == "":
			return errors.New("an entry has no address")
		case e.name == "" && len(all) > 1:
			return fmt.Errorf("%q needs a name, because there are several listeners", e.address)
		case !listenerName.MatchString(e.name):
			return fmt.Errorf("the name %q is not 1 to 64 letters, digits, - or _", e.name)
		case e.name == "sasl_ssl" || e.name == "sasl_plaintext":
			return fmt.Errorf("the listener name %q implies authentication, which Polylog controls with kafka.anonymous; choose another name", e.name)
		case slices.ContainsFunc(all[:i], func(other endpoint) bool { return other.name == e.name }):
			return fmt.Errorf("the name %q is listed twice", e.name)
		}
		if err := (V{&e.address}).check(); err != nil {
			return err
		}
	}
	return nil
}

// checkListeners refuses an advertised address that belongs to no listener, and a name that implies
// TLS on a plaintext listener.
func (l *loader) checkListeners() {
	l.checkKafkaVhosts()
	c := l.c
	l.checkAdvertised("kafka.listen", c.Kafka.Listen, "kafka.advertise", c.Kafka.Advertise)
	l.checkAdvertised("kafka.listen_tls", c.Kafka.ListenTLS, "kafka.advertise_tls", c.Kafka.AdvertiseTLS)
	if slices.ContainsFunc(c.Kafka.Listeners(), func(k KafkaListener) bool { return k.Name == "ssl" }) {
		l.wrong("%s: kafka.listen has a listener named SSL, but does not encrypt: move it to kafka.listen_tls", c.Source("kafka.listen"))
	}
}

func (l *loader) checkAdvertised(listenKey, listen, advertiseKey, advertise string) {
	listeners := splitEndpoints(listen)
	for _, a := range splitEndpoints(advertise) {
		if len(listeners) > 0 && !slices.ContainsFunc(listeners, func(e endpoint) bool { return e.name == a.name }) {
			l.wrong("%s: %s has %s for a listener named %q, but %s is %q (%s): use the same names in both",
				l.c.Source(advertiseKey), advertiseKey, a.address, a.name, listenKey, listen, l.c.Source(listenKey))
		}
	}
}
