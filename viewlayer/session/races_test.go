package session

import (
	"crypto/rand"
	"fmt"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/polylog-broker/polylog/internal/racetest"
	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/viewlayer/exchange"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

func TestOvertakenChangesOfASessionAreSerial(t *testing.T) {
	t.Parallel()
	const offline, look = "connect ann; subscribe ann a; close ann", "wait 2s; show ann"
	racetest.Run(t, openRacer,
		racetest.Race{Slow: "connect ann", Quick: "connect ann; subscribe ann a; close ann", After: look},
		racetest.Race{Before: offline, Slow: "connect ann", Quick: "delete ann", After: look},
		racetest.Race{Before: offline + "; wait 11s", Slow: "sweep", Quick: "connect ann; subscribe ann b", After: look},
		racetest.Race{Before: "there connect ann", Slow: "bury", Quick: "delete ann", After: look},
		racetest.Race{Before: "there connect ann", Slow: "connect ann", Quick: "close ann; delete ann", After: look},
		racetest.Race{Before: offline, Slow: "wipe", Quick: "connect ann", After: look},
	)
}

func TestOvertakenChangesOfASharedSubscriptionAreSerial(t *testing.T) {
	t.Parallel()
	const both, group = "connect ann; there connect bob; publish a 0", " $share/g/a"
	racetest.Run(t, openRacer,
		racetest.Race{Before: both, Slow: "subscribe ann" + group, Quick: "subscribe bob" + group + "; publish a 1; read bob", After: "wait 2s; read ann; there read bob"},
		racetest.Race{Before: both + "; subscribe ann" + group, Slow: "unsubscribe ann" + group, Quick: "subscribe bob" + group, After: "publish a 1; wait 2s; there read bob"},
	)
}

func TestAnExpiredRetainedMessageTakesNoNewerOneAlong(t *testing.T) {
	t.Parallel()
	racetest.Run(t, openRacer,
		racetest.Race{Before: "retain a 1 brief; wait 2s", Slow: "visit a", Quick: "retain a 2", After: "retained a"},
		racetest.Race{Before: "retain a 1 brief large; wait 2s", Slow: "visit a", Quick: "retain a 2 large", After: "retained a"},
	)
}

// A session's position is saved by other goroutines than the feed's, also while that offers a page.
func TestAPositionDoesNotPassWhatTheFeedHasYetToOffer(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n := newTestCluster(t, 1, nil).nodes[0]
		source, reader := n.connect("source", 0, 0), n.connect("reader", Forever, 0)
		reader.subscribe(Subscription{Filter: "a", QoS: 1})
		source.publish(reading("a", 0, 1))
		expect(t, "the first message", reader.drain(), "[0]")

		reader.s.mu.Lock() // the feed waits here
		source.publish(reading("a", 1, 1))
		for _, c := range reader.s.cursors {
			for c.feed.done.Load() == 1 && c.feed.begun.Load() == 1 {
				runtime.Gosched()
			}
			if at := c.position(); at > 1 {
				t.Errorf("the session would resume at %d, without the message at 1", at)
			}
		}
		reader.s.mu.Unlock()
		expect(t, "the second message", reader.drain(), "[1]")
		reader.close()
		source.close()
	})
}

func openRacer(t *testing.T, store *logstore.Store, name string) racetest.Steps {
	ctx, newID, isOtherDead := t.Context(), func() topic.ID { return topic.ID([]byte(rand.Text())) }, new(atomic.Bool)
	o := Options{
		Topics: topic.Open(topic.Options{Store: store, Now: time.Now, NewID: newID}), Node: name, Epoch: 1,
		Dead:  func(string, uint64) bool { return isOtherDead.Load() },
		NewID: rand.Text, Now: time.Now, After: time.After, Go: func(f func()) { go f() }, Logf: t.Logf,
	}
	var err error
	o.Router, err = exchange.Open(ctx, exchange.Options{Topics: o.Topics, NewID: newID})
	must(t, err)
	v, clients := Open(o), map[string]*client{}
	t.Cleanup(func() {
		store.Close() // first, so that the view writes nothing more
		v.Close()
	})
	connect := func(id string, expiry uint32) (isPresent bool, err error) {
		c := &client{t: t, expiry: expiry, ended: make(chan error, 1)}
		if c.s, isPresent, err = v.Connect(Request{Namespace: "/", ClientID: id, Expiry: expiry, Sink: c}); err == nil {
			clients[id] = c
			c.s.Resume()
		}
		return isPresent, err
	}
	send := func(w []string, isRetained bool) any {
		if clients[name] == nil {
			must(t, racetest.ErrorOf(connect(name, 0)))
		}
		n, err := strconv.Atoi(w[1])
		m := reading(w[0], n, 1)
		if m.Retain, m.Expires, m.Expiry = isRetained, slices.Contains(w, "brief"), 1; slices.Contains(w, "large") {
			m.ContentType = []byte(strings.Repeat("x", inlineMax))
		}
		clients[name].publish(m)
		return err
	}
	retained := func(w []string) any {
		e, err := v.retained("/", w[0])
		if e == nil {
			return err
		}
		return string(e.Payload)
	}
	return racetest.Steps{
		"connect":     func(w []string) any { return racetest.Or(connect(w[0], 10)) },
		"close":       func(w []string) any { clients[w[0]].close(); return nil },
		"subscribe":   func(w []string) any { clients[w[0]].subscribe(Subscription{Filter: w[1], QoS: 1}); return nil },
		"unsubscribe": func(w []string) any { clients[w[0]].unsubscribe(w[1]); return nil },
		"read":        func(w []string) any { time.Sleep(2 * time.Second); return clients[w[0]].drain() },
		"publish":     func(w []string) any { return send(w, false) },
		"retain":      func(w []string) any { return send(w, true) },
		"retained":    retained,
		"visit":       func(w []string) any { retained(w); return nil },
		"delete":      func(w []string) any { return v.Delete(ctx, "/", w[0]) },
		"wipe":        func([]string) any { return v.DeleteNamespace(ctx, "/", logstore.KeyAbsent("none")) },
		"sweep":       func([]string) any { return racetest.ErrorOf(v.Sweep()) },
		"bury": func([]string) any {
			isOtherDead.Store(true)
			return racetest.ErrorOf(v.Sweep())
		},
		"show": func(w []string) any {
			d, err := v.Describe("/", w[0])
			return racetest.Or(fmt.Sprint(d.Node, d.Online, d.SubscriptionCount), err)
		},
	}
}
