package exchange

import (
	"crypto/rand"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/polylog-broker/polylog/internal/racetest"
	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/viewlayer/policy"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

func TestOvertakenChangesOfRoutesAreSerial(t *testing.T) {
	t.Parallel()
	const two = "queue q; queue r; declare x fanout; declare y fanout"
	racetest.Run(t, openRacer,
		racetest.Race{Slow: "declare x fanout", Quick: "declare x direct | policy a", After: "show x"},
		racetest.Race{Before: two, Slow: "bind x q", Quick: "delete x | remove q", After: "show x"},
		racetest.Race{Before: two, Slow: "bind x y", Quick: "delete y", After: "show x"},
		racetest.Race{Before: two, Slow: "delete x", Quick: "delete x; declare x direct; bind x q", After: "show x"},
		racetest.Race{Before: two, Slow: "delete x unused", Quick: "bind x q", After: "show x"},
		racetest.Race{Before: "queue q; queue r; declare x fanout auto; bind x q", Slow: "unbind x q", Quick: "bind x r", After: "show x"},
		racetest.Race{Before: two, Slow: "policy a", Quick: "delete x | policy b", After: "show x"},
	)
}

func openRacer(t *testing.T, store *logstore.Store, _ string) racetest.Steps {
	ctx, newID := t.Context(), func() topic.ID { return topic.ID([]byte(rand.Text())) }
	topics := topic.Open(topic.Options{Store: store, Now: time.Now, NewID: newID})
	r, err := Open(ctx, Options{Topics: topics, NewID: newID})
	if err != nil {
		t.Fatal(err)
	}
	binding := func(ends []string) Binding {
		return Binding{Namespace: "/", Source: ends[0], Destination: ends[1], ToExchange: ends[1] == "y"}
	}
	return racetest.Steps{
		"queue": func(w []string) any {
			return racetest.ErrorOf(topics.Create(ctx, topic.Spec{Namespace: "/", Name: w[0], Partitions: 1, Durable: true}))
		},
		"remove": func(w []string) any {
			q, err := topics.Find("/", w[0])
			if err != nil {
				return err
			}
			return topics.Delete(ctx, q)
		},
		"declare": func(w []string) any {
			return r.Declare(ctx, Declaration{Namespace: "/", Name: w[0], Type: Type(w[1]), Durable: true, AutoDelete: slices.Contains(w, "auto")})
		},
		"delete": func(w []string) any { return r.Delete(ctx, "/", w[0], slices.Contains(w, "unused")) },
		"bind":   func(w []string) any { return r.Bind(ctx, binding(w)) },
		"unbind": func(w []string) any { return r.Unbind(ctx, binding(w)) },
		"policy": func(w []string) any {
			p := policy.Policy{Vhost: "/", Name: "p", Pattern: "^x$", ApplyTo: "exchanges", Definition: fields("alternate-exchange", w[0])}
			return racetest.ErrorOf(r.Policies().Put(ctx, p))
		},
		"show": func(w []string) any {
			r.Refresh()
			d, err := r.Exchange("/", w[0])
			return racetest.Or(fmt.Sprint(d.Type, len(r.BindingsFrom("/", w[0])), r.AppliedTo("/", w[0])), err)
		},
	}
}
