package session

import (
	"bytes"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/polylog-broker/polylog/viewlayer/message"
)

const doomed = "the disk damages this"

func (n *node) damageDoomed() {
	names, err := n.disk.List("log")
	must(n.t, err)
	for _, name := range names {
		content, _ := n.disk.Contents("log/" + name)
		if at := bytes.Index(content, []byte(doomed)); at >= 0 && strings.HasSuffix(name, ".seg") {
			must(n.t, n.disk.Corrupt("log/"+name, int64(at), 0x20))
			return
		}
	}
	n.t.Fatal("no segment has the message")
}

// fragile connects a client that expects to be disconnected.
func (n *node) fragile(id, filter string, window int) *client {
	c := n.connect(id, 0, window)
	c.ended = make(chan error, 1)
	c.subscribe(Subscription{Filter: filter, QoS: 1})
	return c
}

// isToldOfDamage also closes the session, as a connection would.
func (c *client) isToldOfDamage() bool {
	synctest.Wait()
	select {
	case err := <-c.ended:
		c.close()
		return isDamage(err)
	default:
		return false
	}
}

func TestLiveSubscribersAreToldOfDamage(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n := newTestCluster(t, 1, nil).nodes[0]
		source := n.connect("source", 0, 0)
		named, wild, other := n.fragile("named", "a/x", 0), n.fragile("wild", "+/x", 0), n.fragile("other", "b/x", 0)
		slow := n.fragile("slow", "a/x", 1)
		source.publish(reading("a/x", 1, 1))
		source.publish(reading("a/x", 2, 1))
		time.Sleep(2 * time.Second)

		held, _ := n.topics.Find("/", "a")
		f := n.feeds.find(held.Shards[0])
		f.resting.Store(true) // so that the damage comes before the feed's read
		source.publish(message.MQTT{Topic: []byte("a/x"), Payload: []byte(doomed), QoS: 1})
		synctest.Wait()
		n.damageDoomed()
		f.resting.Store(false)
		source.publish(reading("a/x", 3, 1), reading("b/x", 4, 1))
		expect(t, "told", []bool{named.isToldOfDamage(), wild.isToldOfDamage(), other.isToldOfDamage(), slow.isToldOfDamage()},
			"[true true false false]")
		expect(t, "another topic", other.drain(), "[4]")
		expect(t, "the messages before the damage", slow.drain(), "[1 2]")
		expect(t, "told after those", slow.isToldOfDamage(), "true")

		again := n.fragile("again", "+/x", 0)
		source.publish(reading("a/x", 5, 1))
		expect(t, "a new subscription", again.drain(), "[5]")
	})
}

func TestMembersAreToldOfDamageOnceTheyHaveAcknowledged(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n := newTestCluster(t, 1, nil).nodes[0]
		source := n.connect("source", 0, 0)
		quick, silent := n.fragile("quick", "$share/g/a", 2), n.fragile("silent", "$share/g/a", 2)
		source.publish(reading("a", 1, 1), reading("a", 2, 1), reading("a", 3, 1), reading("a", 4, 1))
		source.publish(message.MQTT{Topic: []byte("a"), Payload: []byte(doomed), QoS: 1})
		time.Sleep(3 * maintainEvery) // no page is cached any more
		n.damageDoomed()
		sent := quick.take()
		quick.acknowledge(sent[0])
		time.Sleep(retryPause)
		expect(t, "told with messages in flight", quick.isToldOfDamage(), "false")
		quick.acknowledge(sent[1])
		time.Sleep(retryPause)
		expect(t, "told", []bool{quick.isToldOfDamage(), silent.isToldOfDamage()}, "[true false]")
		silent.acknowledge(silent.take()[0])
		time.Sleep((damageRetries + 2) * retryPause)
		expect(t, "told in the end", silent.isToldOfDamage(), "true")
	})
}
