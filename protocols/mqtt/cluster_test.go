package mqtt

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/polylog-broker/polylog/protocols/mqtt/wire"
)

func clusterScene(t *testing.T, f func(*testing.T, *cluster)) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) { f(t, newCluster(t)) })
}

func TestTakeoverOnAnotherNodeKeepsTheLatestAcknowledgements(t *testing.T) {
	clusterScene(t, func(t *testing.T, c *cluster) {
		old := c.nodes[0].connect("a", persistent).subscribe("t", 1)
		c.nodes[2].publish(series("t=%d", 1, 2)...)
		old.send(ack(wire.PUBACK, 1)).take()
		c.nodes[1].connect("a", persistent).expect("t=1 q1 #2 dup")
		old.expect("DISCONNECT 8E", closed)
	})
}

func TestSessionIsTakenFromANodeThatDoesNotAnswer(t *testing.T) {
	clusterScene(t, func(t *testing.T, c *cluster) {
		heir := c.nodes[2].connect("heir").subscribe("w", 0)
		c.nodes[0].connect("a", persistent, will("w", 0)).subscribe("t", 2)
		c.nodes[2].publish(msg("t=x", 2))
		c.nodes[0].stop()
		c.nodes[1].connect("a", persistent).expect("t=x q2 #1 dup")
		heir.expect("w=gone")
	})
}

func TestDeadNodeLeavesOneWillAndNoClaim(t *testing.T) {
	clusterScene(t, func(t *testing.T, c *cluster) {
		c.nodes[0].connect("a", will("w", 0)).subscribe("$share/g/t", 1)
		c.nodes[2].publish(msg("t=x", 1))
		heir, member := c.nodes[2].connect("heir").subscribe("w", 0), c.nodes[1].connect("b").subscribe("$share/g/t", 1)
		c.nodes[0].stop()
		time.Sleep(3 * time.Second)
		heir.expect()
		c.dead.Store("n0", true)
		time.Sleep(3 * time.Second)
		heir.expect("w=gone")
		member.expect("t=x q1 #1")
	})
}

func TestNodesShareAGroup(t *testing.T) {
	clusterScene(t, func(t *testing.T, c *cluster) {
		var members []*client
		for _, n := range c.nodes {
			members = append(members, n.connect("").subscribe("$share/g/t", 1))
		}
		c.nodes[0].publish(series("t=%4d", 1, 1000)...)
		var all []string
		for range 10 { // a node that has left its turn to another goes on only as time passes
			for _, m := range members {
				all = append(all, m.drain()...)
			}
			time.Sleep(time.Second)
		}
		slices.Sort(all)
		expectSeries(t, all, 1000)
	})
}

func TestNodeWithoutAMajoritySendsItsClientsAway(t *testing.T) {
	clusterScene(t, func(t *testing.T, c *cluster) {
		b := c.nodes[0]
		publisher, idle := b.connect("a"), b.connect("b").subscribe("t", 1)
		c.order.Cut()
		publisher.send(msg("t=x", 1)).expect("DISCONNECT 9C", closed)
		b.knock("c", v311).expect("CONNACK 88", closed)
		time.Sleep(2 * time.Second)
		idle.expect("DISCONNECT 9C", closed)
		c.order.Mend()
		time.Sleep(2 * time.Second)
		b.expectNoKeys()
	})
}

func TestFormerOwnerCannotChangeTheSession(t *testing.T) {
	clusterScene(t, func(t *testing.T, c *cluster) {
		old := c.nodes[0].connect("a", lasting(2))
		c.order.Cut()
		old.drop() // its node tries again in a second to record this
		c.order.Mend()
		c.dead.Store("n0", true)
		owner := c.nodes[1].connect("a", persistent).subscribe("t", 0)
		time.Sleep(5 * time.Second)
		owner.send(msg("t=x", 0)).expect("t=x")
	})
}
