package config

import "github.com/polylog-broker/polylog/viewlayer/session"

// checkDeniedFilters refuses entries of mqtt.denied_filters that would never deny anything.
func (l *loader) checkDeniedFilters() {
	for _, filter := range l.c.MQTT.DeniedFilters {
		if !session.IsPlainFilter(filter) {
			l.wrong("mqtt.denied_filters (%s): %q is not a topic filter without $share; %v",
				l.c.Source("mqtt.denied_filters"), filter, session.ErrFilter)
		}
	}
}
