package oracle

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/polylog-broker/polylog/e2e/harness"
	"github.com/polylog-broker/polylog/e2e/sim"
	"github.com/polylog-broker/polylog/logstore/seed"
)

func TestAServiceThatPassesTheGateLosesNothing(t *testing.T) {
	t.Parallel()
	for _, s := range seed.Draw(2) {
		t.Run(fmt.Sprint(s), func(t *testing.T) {
			t.Parallel()
			sim.Only(t, s)
			old := harness.Start(t, harness.Options{Alone: true})
			newDeployment(t, s).fromRabbitMQ(&rabbitSide{amqp: []string{old.AMQP}, http: old.HTTP})
			addUser(t, old, "mover", "administrator")
			addUser(t, old, "service", "")
			newDeployment(t, s).fromKafka(old.Kafka)
		})
	}
}

func TestRealRabbitMQMovesInAsOneThroughTheGate(t *testing.T) {
	seed.Soak(t)
	old := launchWithLinks(t)
	deployEach(t, func(d *deployment) { d.fromRabbitMQ(old) })
}

func launchWithLinks(t *testing.T) *rabbitSide {
	peer, err := harness.LaunchRabbitMQ("management.tcp.ip = 127.0.0.1", "management.tcp.port = "+harness.OwnPort,
		"# plugin rabbitmq_shovel", "# plugin rabbitmq_federation")
	must(t, err)
	t.Cleanup(func() { must(t, peer.Close()) })
	old := &rabbitSide{amqp: []string{peer.Address}, http: peer.OwnAddress}
	must(t, old.awaitAPI("overview", true))
	return old
}

func TestRealKafkaMovesInAsOneThroughTheGate(t *testing.T) {
	seed.Soak(t)
	peer, err := harness.LaunchKafka(slices.Concat(quickKafka, securedKafka)...)
	must(t, err)
	t.Cleanup(func() { must(t, peer.Close()) })
	deployEach(t, func(d *deployment) { d.fromKafka(peer.SASLAddress) })
}

func deployEach(t *testing.T, play func(*deployment)) {
	for _, s := range seed.Draw(2) {
		t.Run(fmt.Sprint(s), func(t *testing.T) {
			t.Parallel()
			play(newDeployment(t, s))
		})
	}
}

// deployment migrates one service. It knows nothing of the hazards that its seed has drawn: it
// applies a remedy only when the gate asks for it, and migrates as soon as the gate passes.
type deployment struct {
	*operator
	r         *rand.Rand
	name      string
	node      *harness.Broker
	remedies  []remedy
	meanwhile func() // runs before each try of the gate; may be nil
}

// remedy is what an operator does after reading some words.
type remedy struct {
	words string
	apply func()
}

func newDeployment(t *testing.T, s uint64) *deployment {
	seed.Tell(t, s)
	node := harness.Start(t, harness.Options{Alone: true})
	return &deployment{operator: newOperator(t, node), r: rand.New(rand.NewPCG(s, 0)), name: fmt.Sprint("gate", s), node: node}
}

func (d *deployment) draws(hazard string) bool {
	isDrawn := d.r.IntN(3) > 0
	d.t.Logf("%s: %t", hazard, isDrawn)
	return isDrawn
}

func (d *deployment) on(words string, apply func()) {
	d.remedies = append(d.remedies, remedy{words, apply})
}

// followExcluding starts the importer, and restarts it without the exclusion on request.
func (d *deployment) followExcluding(line, flag, name string) {
	if !d.draws(flag) {
		d.follow(line)
		return
	}
	d.follow(line + " " + flag + " " + name)
	d.on("restart the importer with", func() {
		d.end(syscall.SIGTERM)
		d.follow(line)
	})
}

// pass fails if the gate still blocks a minute after the last remedy.
func (d *deployment) pass(selectors string) {
	d.t.Helper()
	for remedied := time.Now(); ; {
		if d.meanwhile != nil {
			d.meanwhile()
		}
		var why strings.Builder
		table, status := d.run("import status -may-move -wait 2s "+selectors, &why)
		if status == 0 {
			return
		}
		if strings.Contains(why.String(), "what its row names") {
			why.WriteString(table)
		}
		for i, r := range d.remedies {
			if r.apply != nil && strings.Contains(why.String(), r.words) {
				d.t.Log("remedy:", r.words)
				r.apply()
				d.remedies[i].apply, remedied = nil, time.Now()
			}
		}
		if time.Since(remedied) > time.Minute {
			d.t.Fatalf("the gate stays closed: %s", &why)
		}
	}
}
