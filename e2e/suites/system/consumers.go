package system

import (
	"errors"
	"fmt"
)

// groupKind is a way to consume. Its name is also the group's id.
type groupKind struct {
	name, class string
	args        []string
}

const consumerClass, cooperative, static = "tools.VerifiableConsumer", "cooperative", "static"

var groupKinds = []groupKind{
	{"classic", consumerClass, []string{"--session-timeout", "10000"}},
	{cooperative, consumerClass, []string{
		"--session-timeout", "10000", "--assignment-strategy", "org.apache.kafka.clients.consumer.CooperativeStickyAssignor",
	}},
	{static, consumerClass, []string{"--session-timeout", "60000"}},
	{"kip-848", consumerClass, []string{"--group-protocol", "consumer"}},
	{"share", "tools.VerifiableShareConsumer", []string{"--acknowledgement-mode", "sync", "--offset-reset-strategy", "earliest"}},
}

// Consumers runs VerifiableProducer, and two members of each kind of group.
var Consumers = func() (tests []Test) {
	for _, kind := range groupKinds {
		tests = append(tests, Test{Name: kind.name, play: func(r *run) error { return r.playConsumers(kind) }})
	}
	return tests
}()

type group struct {
	groupKind
	members []*driver
}

func (r *run) startGroup(kind groupKind, topic string, size int) (*group, error) {
	g := &group{groupKind: kind}
	for i := range size {
		args := append([]string{"--bootstrap-server", r.servers(), "--topic", topic, "--group-id", kind.name, "--verbose"}, kind.args...)
		if kind.name == static {
			args = append(args, "--group-instance-id", fmt.Sprint("member-", i))
		}
		d, err := r.startDriver(toolJars, kind.class, args...)
		if err != nil {
			return nil, err
		}
		g.members = append(g.members, d)
	}
	return g, nil
}

func (g *group) eventsNamed(names ...string) (all []event) {
	for _, d := range g.members {
		all = append(all, d.eventsNamed(names...)...)
	}
	return all
}

// consuming returns a step that waits until each member has received more records.
func (r *run) consuming(members ...*driver) func() error {
	return func() error {
		for _, d := range members {
			count := func() (int64, error) { return int64(len(d.eventsNamed("records_consumed"))), nil }
			if err := r.awaitGrowth("the consumption of "+d.name, count); err != nil {
				return err
			}
		}
		return nil
	}
}

func (r *run) playConsumers(kind groupKind) error {
	const topic = "numbers"
	if err := r.createTopics(6, topic); err != nil {
		return err
	}
	// The driver's default is not to retry. Small batches spread the records over all partitions.
	config, err := r.writeFile("producer.properties", "enable.idempotence=true", "retries=1000000", "batch.size=256")
	if err != nil {
		return err
	}
	producer, err := r.startDriver(toolJars, "tools.VerifiableProducer",
		"--bootstrap-server", r.servers(), "--topic", topic, "--throughput", "500", "--command-config", config)
	if err == nil && r.plant {
		err = r.plantLoss(topic)
	}
	if err != nil {
		return err
	}
	g, err := r.startGroup(kind, topic, 2)
	if err != nil {
		return err
	}
	first, second := g.members[0], g.members[1]
	if !r.plant {
		if err := r.restartCleanly(g); err != nil {
			return err
		}
	}
	if err := r.disturb(r.consuming(first, second), second.crash, first.crash); err != nil {
		return err
	}
	if err := inOrder(r.consuming(first, second), producer.stop); err != nil {
		return err
	}
	var acknowledged []string
	for _, e := range producer.eventsNamed("producer_send_success") {
		acknowledged = append(acknowledged, e.Value)
	}
	return r.verifyGroup(g, topic, acknowledged)
}

// restartCleanly restarts a member, and then each node. No record may arrive twice, and only the
// restart of a member that is not static may cause a rebalance. A share group restarts only the
// member: it reports no assignments, and may redeliver records when a node stops.
func (r *run) restartCleanly(g *group) error {
	progress := r.consuming(g.members...)
	restart := func() error { return inOrder(g.members[0].restart, progress) }
	if err := progress(); err != nil {
		return err
	}
	if g.class != consumerClass {
		return restart()
	}
	steps := []func() error{restart}
	if g.name == static {
		steps[0] = withoutRebalance("the restart of a static member", g.members[1], restart)
	}
	for node := range r.broker.addresses() {
		steps = append(steps, progress, withoutRebalance(fmt.Sprint("the restart of node ", node+1), g, func() error {
			return inOrder(func() error { return r.broker.restart(node) }, progress)
		}))
	}
	if err := inOrder(steps...); err != nil {
		return err
	}
	return checkOnce(g.name, g.eventsNamed("record_data", "offsets_committed"))
}

// verifyGroup waits until the group has read the topic to its end, and checks what it received.
func (r *run) verifyGroup(g *group, topic string, acknowledged []string) error {
	finished := r.committedAll(g.name, topic)
	if g.class != consumerClass {
		// A share group has no commit to wait for, and redelivers when a record's lock expires.
		finished = func() error {
			received := map[string]bool{}
			for _, e := range g.eventsNamed("record_data") {
				received[e.Value] = true
			}
			if checkComplete(g.name, acknowledged, received) != nil {
				return errors.New("records are still missing")
			}
			return nil
		}
	}
	err := r.await("the end of "+topic, finished)
	for _, d := range g.members {
		err = errors.Join(err, d.stop())
		if g.class == consumerClass {
			events := d.eventsNamed("startup_complete", "partitions_assigned", "partitions_revoked", "record_data")
			err = errors.Join(err, checkMember(g.name, events))
		}
	}
	fmt.Printf("  %s got %d deliveries of %d acknowledged records\n", g.name, len(g.eventsNamed("record_data")), len(acknowledged))
	events := g.eventsNamed("record_data", "offsets_committed", "offsets_acknowledged")
	return errors.Join(checkGroup(g.name, acknowledged, events), err)
}
