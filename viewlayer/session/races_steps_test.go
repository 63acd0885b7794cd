package session

import (
	"crypto/rand"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/racetest"
	"github.com/polylog-broker/polylog/logstore/seed"
	"github.com/polylog-broker/polylog/viewlayer/exchange"
	"github.com/polylog-broker/polylog/viewlayer/message"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// sharedFilter is the group of the step "join".
const sharedFilter = "$share/g/+"

// racer is a node of a race. Nothing sweeps it but a step.
type racer struct {
	*node
	clients     map[string]*client
	isOtherDead atomic.Bool
}

func openRacer(t *testing.T, store *logstore.Store, name string) racetest.Steps {
	r, newID := &racer{clients: map[string]*client{}}, func() topic.ID { return topic.ID([]byte(rand.Text())) }
	o := Options{
		Topics: topic.Open(topic.Options{Store: store, Now: time.Now, NewID: newID}), Node: name, Epoch: 1,
		Dead:  func(string, uint64) bool { return r.isOtherDead.Load() },
		NewID: rand.Text, Now: time.Now, After: time.After, Go: func(f func()) { go f() }, Logger: seed.Logger(t.Logf),
	}
	var err error
	o.Router, err = exchange.Open(t.Context(), exchange.Options{Topics: o.Topics, NewID: newID})
	must(t, err)
	r.node = &node{View: Open(o), t: t}
	t.Cleanup(func() {
		store.Close() // first, so that the view writes nothing more
		r.Close()
	})
	all := r.sessionSteps()
	for _, more := range []racetest.Steps{r.groupSteps(), r.messageSteps(), r.topicSteps()} {
		maps.Copy(all, more)
	}
	return all
}

func (r *racer) admit(request Request) (isPresent bool, err error) {
	c := &client{t: r.t, expiry: request.Expiry, ended: make(chan error, 1)}
	request.Namespace, request.Sink = "/", c
	if c.s, isPresent, err = r.Connect(request); err == nil {
		r.clients[request.ClientID] = c
		c.s.Resume()
	}
	return isPresent, err
}

func (r *racer) sessionSteps() racetest.Steps {
	return racetest.Steps{
		"connect": func(w []string) any {
			request := Request{ClientID: w[0], Expiry: 10}
			if slices.Contains(w, "narrow") {
				request.SendMax = 1
			}
			if slices.Contains(w, "will") {
				request.Will, request.WillDelay = &message.MQTT{Topic: []byte("a"), Payload: []byte("will"), Retain: true}, 1
			}
			return racetest.Or(r.admit(request))
		},
		"close":       func(w []string) any { r.clients[w[0]].close(); return nil },
		"lose":        func(w []string) any { r.clients[w[0]].s.Close(10, true); return nil },
		"subscribe":   func(w []string) any { r.clients[w[0]].subscribe(Subscription{Filter: w[1], QoS: 1}); return nil },
		"unsubscribe": func(w []string) any { r.clients[w[0]].unsubscribe(w[1]); return nil },
		"read":        func(w []string) any { time.Sleep(2 * time.Second); return r.clients[w[0]].drain() },
		"delete":      func(w []string) any { return r.Delete(r.t.Context(), "/", w[0]) },
		"wipe":        func([]string) any { return r.DeleteNamespace(r.t.Context(), "/", logstore.KeyAbsent("none")) },
		"sweep":       func([]string) any { return racetest.ErrorOf(r.Sweep()) },
		"bury": func([]string) any {
			r.isOtherDead.Store(true)
			return racetest.ErrorOf(r.Sweep())
		},
		"show": func(w []string) any {
			d, err := r.Describe("/", w[0])
			return racetest.Or(fmt.Sprint(d.Node, d.Online, d.SubscriptionCount), err)
		},
	}
}

// groupSteps last until the group's goroutine is at rest, so that its assignments are overtaken too.
func (r *racer) groupSteps() racetest.Steps {
	assigning := func(do func(*client)) func([]string) any {
		return func(w []string) any {
			do(r.clients[w[0]])
			time.Sleep(time.Millisecond)
			return nil
		}
	}
	return racetest.Steps{
		"join": assigning(func(c *client) { c.subscribe(Subscription{Filter: sharedFilter, QoS: 1}) }),
		"ack": assigning(func(c *client) {
			c.mu.Lock()
			first := c.inbox[0]
			c.inbox = c.inbox[1:]
			c.mu.Unlock()
			c.acknowledge(first)
		}),
		"sweep-groups": func([]string) any { return r.dropEmptyGroups() },
		"turns": func([]string) any {
			f, err := parseFilter(sharedFilter)
			must(r.t, err)
			var nodes turnList
			raw, _ := r.store.Get(f.group("/").key(turnsPart))
			must(r.t, decode(raw, &nodes))
			return len(nodes)
		},
	}
}

// send publishes a number to an MQTT topic. Further words are the message's options.
func (r *racer) send(client string, w []string) error {
	n, _ := strconv.Atoi(w[1]) // the tables have digits
	m := reading(w[0], n, 1)
	m.Retain, m.Expires, m.Expiry = slices.Contains(w, "retained"), slices.Contains(w, "brief"), 1
	if slices.Contains(w, "large") {
		m.ContentType = []byte(strings.Repeat("x", inlineMax))
	}
	if slices.Contains(w, "once") {
		m.QoS = 0
	}
	return r.clients[client].s.Publish([]Incoming{{Message: m, PacketID: 1}})
}

func (r *racer) messageSteps() racetest.Steps {
	publish := func(w []string) any {
		if r.clients[r.opts.Node] == nil {
			must(r.t, racetest.ErrorOf(r.admit(Request{ClientID: r.opts.Node})))
		}
		return r.send(r.opts.Node, w)
	}
	retained := func(w []string) any {
		e, err := r.retained("/", w[0])
		if e == nil {
			return err
		}
		return string(e.Payload)
	}
	return racetest.Steps{
		"send":     func(w []string) any { return r.send(w[0], w[1:]) },
		"publish":  publish,
		"retain":   func(w []string) any { return publish(append(w, "retained")) },
		"retained": retained,
		"visit":    func(w []string) any { retained(w); return nil },
	}
}

func (r *racer) topicSteps() racetest.Steps {
	on := func(do func(*topic.Topic) any) func([]string) any {
		return func(w []string) any {
			found, err := r.topics.Find("/", w[0])
			if err != nil {
				return err
			}
			return do(found)
		}
	}
	return racetest.Steps{
		"create": func(w []string) any {
			partitions, _ := strconv.Atoi(w[1]) // the tables have digits
			spec := topic.Spec{Namespace: "/", Name: w[0], Partitions: partitions, AckPolicy: topic.Retain, Durable: true}
			return racetest.ErrorOf(r.topics.Create(r.t.Context(), spec))
		},
		"remove": on(func(found *topic.Topic) any { return r.topics.Delete(r.t.Context(), found) }),
		"bind":   func(w []string) any { r.bindQueue(topic.Spec{Name: w[0]}); return nil },
		"queued": on(func(queue *topic.Topic) any { return racetest.Or(r.store.Live(queue.Shards[0])) }),
		"rule": func(w []string) any {
			r.opts.Rules = []Rule{{Filter: "+/" + w[0], Topic: w[0]}}
			return r.storeRules()
		},
		"rules": func([]string) any {
			rs, err := r.rules()
			must(r.t, err)
			return fmt.Sprint(rs.current, rs.known)
		},
	}
}
