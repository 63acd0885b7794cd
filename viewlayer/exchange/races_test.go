package exchange

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/racetest"
	"github.com/polylog-broker/polylog/logstore/record"
	"github.com/polylog-broker/polylog/viewlayer/policy"
	"github.com/polylog-broker/polylog/viewlayer/publish"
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
		racetest.Race{Before: two, Slow: "policy a", Quick: "store b | unpolicy", After: "apply; show x"},
		racetest.Race{Before: two, Slow: "bind x q a b", Quick: "bind x q b a", After: "arguments x"},
	)
}

func TestOvertakenRoutedRecordsAreSerial(t *testing.T) {
	t.Parallel()
	racetest.Run(t, openRacer,
		racetest.Race{Before: "queue q; sink amq.topic", Slow: "produce plain", Quick: "bind amq.topic q", After: "queued q", Ends: "1"},
		racetest.Race{Before: "queue q; sink amq.topic; bind amq.topic q", Slow: "produce", Quick: "produce", After: "total"},
		racetest.Race{Before: "queue paid; sink amq.default", Slow: "produce plain | commit", Quick: "remove paid; queue paid", After: "queued paid", Ends: "1"},
	)
}

func openRacer(t *testing.T, store *logstore.Store, _ string) racetest.Steps {
	ctx, newID := t.Context(), func() topic.ID { return topic.ID([]byte(rand.Text())) }
	topics := topic.Open(topic.Options{Store: store, Now: time.Now, NewID: newID})
	r, err := Open(ctx, Options{Topics: topics, NewID: newID})
	if err != nil {
		t.Fatal(err)
	}
	binding := func(w []string) Binding { // its ends, and perhaps the names of two arguments
		b := Binding{Namespace: "/", Source: w[0], Destination: w[1], ToExchange: w[1] == "y", Key: "#"}
		if len(w) > 2 {
			b.Arguments = fields(w[2], "", w[3], "")
		}
		return b
	}
	alternate := func(name string) policy.Policy {
		return policy.Policy{Vhost: "/", Name: "p", Pattern: "^x$", ApplyTo: "exchanges", Definition: fields("alternate-exchange", name)}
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
		"delete":   func(w []string) any { return r.Delete(ctx, "/", w[0], slices.Contains(w, "unused")) },
		"bind":     func(w []string) any { return r.Bind(ctx, binding(w)) },
		"unbind":   func(w []string) any { return r.Unbind(ctx, binding(w)) },
		"policy":   func(w []string) any { return racetest.ErrorOf(r.Policies().Put(ctx, alternate(w[0]))) },
		"store":    func(w []string) any { return racetest.ErrorOf(r.Policies().Store(ctx, alternate(w[0]))) },
		"apply":    func([]string) any { return r.Policies().Apply(ctx, "/") },
		"unpolicy": func([]string) any { return r.Policies().Delete(ctx, alternate("")) },
		"topic":    func(w []string) any { return racetest.ErrorOf(topics.Create(ctx, kafkaSpec(w[0]))) },
		"bound":    func(w []string) any { return len(r.BindingsFrom("/", w[0])) },
		"pair": func(w []string) any {
			return racetest.ErrorOf(r.Pair(ctx, PairRequest{Namespace: "/", Pairing: Pairing{Exchange: w[0], TopicPer: perKey, Match: "^e"}}))
		},
		"arguments": func(w []string) any {
			r.Refresh()
			return r.BindingsFrom("/", w[0])[0].Arguments
		},
		"sink": func(w []string) any {
			routed := map[string]string{topic.ConfigRouteExchange: w[0]}
			return racetest.ErrorOf(topics.Create(ctx, topic.Spec{Namespace: "/", Name: "results", Partitions: 1, Config: routed}))
		},
		"produce": func(w []string) any { return produceResult(ctx, r, !slices.Contains(w, "plain")) },
		"commit":  func([]string) any { return commitResult(ctx, r) },
		"total": func([]string) any {
			total, _ := store.Get("total")
			return total
		},
		"queued": func(w []string) any {
			q, err := topics.Find("/", w[0])
			if err != nil {
				return err
			}
			return racetest.Or(store.Live(q.Shards[0]))
		},
		"show": func(w []string) any {
			r.Refresh()
			d, err := r.Exchange("/", w[0])
			return racetest.Or(fmt.Sprint(d.Type, len(r.BindingsFrom("/", w[0])), r.AppliedTo("/", w[0]), r.Policies().List("/", false)), err)
		},
	}
}

// produceResult appends a Kafka record to the routed topic.
func produceResult(ctx context.Context, r *Router, isTransactional bool) error {
	results, err := r.topics.Find("/", "results")
	if err != nil {
		return err
	}
	b, p := record.NewBuilder(), &publish.Produced{Topic: results, Shard: results.Shards[0]}
	if isTransactional {
		b.SetProducer(1, 0, 0)
		b.SetTransactional(true)
		p.TotalKey = "total"
	}
	b.Append(0, []byte("paid"), nil, nil)
	if p.Batch, err = b.Build(); err != nil {
		return err
	}
	a := publish.Appender{Store: r.store, Router: r, Now: time.Now, Reserve: func(int64) func() { return func() {} }}
	a.Append(ctx, []*publish.Produced{p})
	return p.Err
}

// commitResult ends a Kafka transaction with one record, and tries again as the coordinator does.
func commitResult(ctx context.Context, r *Router) error {
	results, err := r.topics.Find("/", "results")
	if err != nil {
		return err
	}
	b := record.NewBuilder()
	b.Append(0, []byte("paid"), nil, nil)
	batch, err := b.Build()
	if err != nil {
		return err
	}
	a := publish.Appender{Store: r.store, Router: r, Now: time.Now, Reserve: func(int64) func() { return func() {} }}
	routed := publish.Routable{Each: func(route func(*topic.Topic, record.Batch) error) error { return route(results, batch) }}
	if err := a.CommitRoutable(ctx, logstore.Txn{}, routed); !errors.Is(err, logstore.ErrConflict) {
		return err
	}
	routed.Again = true
	return a.CommitRoutable(ctx, logstore.Txn{}, routed)
}
