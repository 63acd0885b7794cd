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
