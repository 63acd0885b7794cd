package rabbitmq

import "encoding/json"

// upstream has, for each queue and exchange, the exchanges that can pass it a message: by a
// binding, or because it is their alternate exchange.
type upstream map[place][]string

func (d definitions) upstream() upstream {
	u := upstream{}
	for _, b := range d.entries("bindings") {
		u[b.destination()] = append(u[b.destination()], b.Source)
	}
	addAlternate := func(x entry, table json.RawMessage) {
		var keys struct {
			Alternate string `json:"alternate-exchange"`
		}
		if json.Unmarshal(table, &keys) == nil && keys.Alternate != "" {
			to := place{"exchange", x.Vhost, keys.Alternate}
			u[to] = append(u[to], x.Name)
		}
	}
	exchanges := d.entries("exchanges")
	for _, x := range exchanges {
		addAlternate(x, x.Arguments)
	}
	var policies []struct {
		Vhost, Pattern string
		ApplyTo        string `json:"apply-to"`
		Definition     json.RawMessage
	}
	_ = json.Unmarshal(d["policies"], &policies) // an absent section has no entries
	// A policy counts even if a higher-priority policy overrides it, because that policy may be
	// removed.
	for _, p := range policies {
		matches, err := compilePolicyPattern(p.Pattern)
		if err != nil || p.ApplyTo != "" && p.ApplyTo != "all" && p.ApplyTo != "exchanges" {
			continue
		}
		for _, x := range exchanges {
			if is, _ := matches(x.Name); is && x.Vhost == p.Vhost {
				addAlternate(x, p.Definition)
			}
		}
	}
	return u
}

// exchangesBefore returns the exchanges from which a message can reach any of the given queues or
// exchanges.
func (u upstream) exchangesBefore(places []place) (names []string) {
	isNamed := map[place]bool{}
	for i := 0; i < len(places); i++ {
		for _, name := range u[places[i]] {
			if x := (place{"exchange", places[i].vhost, name}); !isNamed[x] {
				isNamed[x], places = true, append(places, x)
				names = append(names, identity{Vhost: x.vhost, Name: name}.String())
			}
		}
	}
	return names
}

// ofExchanges returns the entries for exchanges, by vhost and name.
func (u upstream) ofExchanges() map[string]map[string][]string {
	all := map[string]map[string][]string{}
	for to, from := range u {
		if to.kind != "exchange" {
			continue
		}
		if all[to.vhost] == nil {
			all[to.vhost] = map[string][]string{}
		}
		all[to.vhost][to.name] = from
	}
	return all
}
