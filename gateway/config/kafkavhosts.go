package config

import (
	"slices"
	"strings"
)

// KafkaVhosts holds VHOST, or NAME=VHOST for a listener.
type KafkaVhosts []string

// Of returns the vhost of the listener with this name, or "/".
func (entries KafkaVhosts) Of(listener string) string {
	found := "/"
	for _, entry := range entries {
		if name, vhost, named := strings.Cut(entry, "="); !named {
			found = entry
		} else if strings.EqualFold(name, listener) {
			return vhost
		}
	}
	return found
}

// checkKafkaVhosts refuses an entry that belongs to no listener.
func (l *loader) checkKafkaVhosts() {
	k := &l.c.Kafka
	listeners := append(k.Listeners(), k.ListenersTLS()...)
	for _, entry := range l.c.KafkaVhosts {
		name, vhost, named := strings.Cut(entry, "=")
		if named && (vhost == "" || !slices.ContainsFunc(listeners, func(k KafkaListener) bool { return strings.EqualFold(k.Name, name) })) {
			l.wrong("%s: kafka.vhosts has %q; write NAME=VHOST with a name from kafka.listen or kafka.listen_tls", l.c.Source("kafka.vhosts"), entry)
		}
	}
}
