package session

import (
	"context"
	"crypto/rand"
	"fmt"
	"strconv"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/bucket"
	"github.com/polylog-broker/polylog/logstore/logtest"
	"github.com/polylog-broker/polylog/logstore/seed"
	"github.com/polylog-broker/polylog/logstore/vfs"
	"github.com/polylog-broker/polylog/viewlayer/epoch"
	"github.com/polylog-broker/polylog/viewlayer/exchange"
	"github.com/polylog-broker/polylog/viewlayer/message"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// testCluster is one node or several, on disks in memory. It runs in a bubble of testing/synctest.
type testCluster struct {
	t        *testing.T
	nodes    []*node
	order    logstore.Sequencer // nil for one node
	rules    []Rule
	epoch    uint64 // of all nodes
	bucket   bucket.Bucket
	restored epoch.RestorePoint
	fault    func(vfs.Op) error // of all disks; may be nil
	change   func(*Options)     // at the next start; may be nil
}

// coldCache is the cache of a node with a bucket.
const coldCache = 64 << 10

type node struct {
	*View
	t    *testing.T
	disk *vfs.Mem
	stop func()
}

func newTestCluster(t *testing.T, nodes int, rules []Rule) *testCluster {
	c := &testCluster{t: t, rules: rules}
	if nodes > 1 {
		c.order = logtest.New()
	}
	for range nodes {
		c.nodes = append(c.nodes, &node{t: t, disk: vfs.NewMem()})
	}
	c.start()
	return c
}

func (c *testCluster) start() {
	c.epoch++
	epoch, newID := c.epoch, func() topic.ID { return topic.ID([]byte(rand.Text())) }
	for i, n := range c.nodes {
		store, err := logstore.Open(logstore.Options{
			Dir: "log", FS: vfs.NewFault(n.disk, c.fault), SegmentBytes: 256 << 10, Sequencer: c.order, Bucket: c.bucket, RemoteCache: coldCache,
		})
		must(c.t, err)
		synctest.Wait() // until it has followed the order
		o := Options{
			Topics: topic.Open(topic.Options{Store: store, Now: time.Now, NewID: newID}), Rules: c.rules, Restored: c.restored,
			Node: fmt.Sprint("n", i), Epoch: epoch, Dead: func(_ string, e uint64) bool { return e < epoch },
			NewID: rand.Text, Now: time.Now, After: time.After, Go: func(f func()) { go f() }, Logger: seed.Logger(c.t.Logf),
		}
		o.Router, err = exchange.Open(c.t.Context(), exchange.Options{Topics: o.Topics, NewID: newID})
		must(c.t, err)
		if c.change != nil {
			c.change(&o)
		}
		v := Open(o)
		ctx, cancel := context.WithCancel(context.Background())
		n.View, n.stop = v, sync.OnceFunc(func() {
			cancel()
			must(c.t, store.Close()) // first, so that the view writes nothing more
			v.Close()
		})
		c.t.Cleanup(n.stop)
		if i == 0 {
			go sweep(ctx, v)
		}
	}
	synctest.Wait()
}

func sweep(ctx context.Context, v *View) {
	for ctx.Err() == nil {
		next, _ := v.Sweep() // it fails only when the store is closed
		select {
		case <-ctx.Done():
		case <-time.After(next):
		}
	}
}

// crash restarts all nodes. They lose what they have not committed.
func (c *testCluster) crash(rules []Rule) {
	for _, n := range c.nodes {
		n.stop()
	}
	c.rules = rules
	c.start()
}

func (c *testCluster) expectNoSessionKeys() {
	synctest.Wait()
	c.nodes[0].store.Scan("m/", func(key string, _ []byte) bool {
		if key != rulesKey && !strings.HasPrefix(key, retainedPrefix) {
			c.t.Errorf("the key %q is left", key)
		}
		return true
	})
}

// delivery is a PUBLISH whose payload is a number, or a PUBREL.
type delivery struct {
	n                    int
	group                string // the shared subscription, by the identifier that the model gives it
	id                   uint16
	qos                  uint8
	retain, dup, release bool
}

// client is a connection that always has room, and acknowledges nothing by itself.
type client struct {
	t      *testing.T
	s      *Session
	expiry uint32
	ended  chan error // if set, a disconnection is expected and reported here

	mu    sync.Mutex
	inbox []delivery
}

func (n *node) connect(id string, expiry uint32, window int) *client {
	c := &client{t: n.t, expiry: expiry}
	var err error
	c.s, _, err = n.Connect(Request{Namespace: "/", ClientID: id, Expiry: expiry, SendMax: window, Sink: c})
	must(n.t, err)
	c.s.Resume()
	return c
}

func (c *client) HasCapacity() bool { return true }

func (c *client) Send(d Delivery) bool {
	got := delivery{id: d.PacketID, qos: d.QoS, retain: d.Retain, dup: d.Dup}
	got.n, _ = strconv.Atoi(string(d.Message.Payload))
	if len(d.SubscriptionIDs) > 0 {
		got.group = modelGroups[d.SubscriptionIDs[0]-1]
	}
	c.add(got)
	return true
}

func (c *client) Release(id uint16) { c.add(delivery{id: id, release: true}) }

func (c *client) Disconnect(reason error) {
	if c.ended != nil {
		select {
		case c.ended <- reason:
		default:
		}
	} else if c.s.v.ctx.Err() == nil {
		c.t.Errorf("client %s is disconnected: %v", c.s.id.client(), reason)
	}
}

func (c *client) add(d delivery) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.inbox = append(c.inbox, d)
}

// take returns what arrives until the nodes are at rest.
func (c *client) take() (all []delivery) {
	synctest.Wait()
	c.mu.Lock()
	defer c.mu.Unlock()
	all, c.inbox = c.inbox, nil
	return all
}

func (c *client) acknowledge(d delivery) {
	switch {
	case d.release:
		c.s.Completed(d.id)
	case d.qos == 1:
		c.s.Acknowledged(d.id)
	case d.qos == 2:
		must(c.t, c.s.Received(d.id))
	}
	c.s.Wake()
}

func (c *client) publish(messages ...message.MQTT) {
	var packets []Incoming
	for _, m := range messages {
		if packets = append(packets, Incoming{Message: m, PacketID: 1}); m.QoS == 2 {
			packets = append(packets, Incoming{PacketID: 1, Release: true})
		}
	}
	must(c.t, c.s.Publish(packets))
}

func (c *client) subscribe(sub Subscription) {
	outcomes, err := c.s.Subscribe([]Subscription{sub})
	must(c.t, err)
	must(c.t, outcomes[0].Err)
	c.s.Resume()
}

func (c *client) unsubscribe(filter string) {
	_, err := c.s.Unsubscribe([]string{filter})
	must(c.t, err)
}

func (c *client) close() { c.s.Close(c.expiry, false) }

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
