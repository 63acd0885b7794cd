package system

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/polylog-broker/polylog/e2e/harness"
)

// fault ends one node, and starts it again.
type fault struct{ kill, leader bool }

var nodeFaults = []fault{{kill: true, leader: true}, {leader: true}, {kill: true}}

// downtime is long enough for clients to run into the missing node.
const downtime = 3 * time.Second

type broker interface {
	name() string
	addresses() []string
	suffer(fault) error
	restart(node int) error // cleanly; node is an index of addresses
	Close() error
}

// launch starts a broker that notices dead group members, and compacts, within seconds.
func launch(peer bool) (broker, error) {
	if peer {
		p, err := harness.LaunchKafka(
			"group.consumer.min.session.timeout.ms=10000", "group.consumer.session.timeout.ms=10000",
			"group.share.min.session.timeout.ms=10000", "group.share.session.timeout.ms=10000",
			"log.cleaner.backoff.ms=1000", "log.cleaner.min.cleanable.ratio=0.01",
			"transaction.state.log.num.partitions=4", "share.coordinator.state.topic.num.partitions=4",
			// StreamsSmokeTest closes its windows with records from two days ahead. Kafka 4 allows an hour.
			"log.message.timestamp.after.max.ms=9223372036854775807",
		)
		return kafka{p}, err
	}
	c, err := harness.LaunchCluster(harness.ClusterOptions{Args: []string{
		"--set", "group.session_timeout=10s", "--set", "retention.interval=1s", "--set", "group.initial_delay=0s",
		// These two would keep a record that was wrongly deleted for a reader, and hide the error.
		"--set", "group.replay_window=0s", "--set", "group.discovery_time=0s",
	}})
	return polylog{c}, err
}

type polylog struct{ *harness.Cluster }

func (polylog) name() string { return "Polylog" }

func (p polylog) addresses() (all []string) {
	for _, n := range p.Nodes {
		all = append(all, n.Kafka)
	}
	return all
}

func (p polylog) suffer(f fault) error {
	status, err := p.Nodes[0].Status()
	if err != nil {
		return err
	}
	i := slices.IndexFunc(p.Nodes, func(n *harness.Broker) bool { return (n.Name == status.Leader) == f.leader })
	if i < 0 {
		return fmt.Errorf("the leader is %q", status.Leader)
	}
	if f.kill {
		return p.interrupt(p.Nodes[i].Kill)
	}
	return p.restart(i)
}

func (p polylog) restart(node int) error { return p.interrupt(p.Nodes[node].Stop) }

// interrupt ends a node, starts it again, and waits until the cluster is whole.
func (p polylog) interrupt(end func() error) error {
	if err := end(); err != nil {
		return err
	}
	time.Sleep(downtime)
	if err := p.Start(); err != nil {
		return err
	}
	_, err := p.AwaitWhole(patience)
	return err
}

type kafka struct{ *harness.Peer }

func (k kafka) name() string { return k.Name + " " + k.Version }

func (k kafka) addresses() []string { return []string{k.Address} }

func (k kafka) restart(int) error { return k.suffer(fault{}) }

func (k kafka) suffer(f fault) error {
	end := k.Stop
	if f.kill {
		end = k.Kill
	}
	if err := errors.Join(end(), k.Begin()); err != nil {
		return err
	}
	return (&harness.PeerCluster{Nodes: []*harness.Peer{k.Peer}}).AwaitListening()
}
