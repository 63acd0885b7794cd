// Package system runs the drivers of Apache Kafka's system tests against three Polylog nodes or one
// Kafka node, while nodes and clients are restarted and killed. The drivers are Kafka's own
// programs. The orchestration is ours, and applies the pass criteria of Kafka's tests.
package system

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/polylog-broker/polylog/e2e/harness"
)

// Test is one system test. It starts its own broker.
type Test struct {
	Name      string
	NeedsAMQP bool

	play func(*run) error
}

// Options select the broker and the mode of a run.
type Options struct {
	Peer  bool // use one Kafka node instead of Polylog
	Plant bool // lose or repeat a record instead of disturbing the nodes; the test must notice it
}

// errWrong marks a violated pass criterion, as opposed to a test that could not finish.
var errWrong = errors.New("wrong result")

func wrong(format string, args ...any) error {
	return fmt.Errorf("%w: %s", errWrong, fmt.Sprintf(format, args...))
}

// patience is how long one step may take. It covers a session timeout on a busy machine.
const patience = 3 * time.Minute

// run is the state of one test.
type run struct {
	ctx   context.Context
	plant bool
	temp  string

	broker  broker
	client  *kgo.Client
	admin   *kadm.Client
	drivers []*driver
}

// Run returns the broker's name, and why the test failed.
func (t Test) Run(ctx context.Context, o Options) (brokerName string, err error) {
	r := &run{ctx: ctx, plant: o.Plant}
	if r.temp, err = os.MkdirTemp("", "polylog-system-"); err != nil {
		return "", err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(r.temp)) }()
	if r.broker, err = launch(o.Peer); err != nil {
		return "", err
	}
	defer func() { err = errors.Join(err, r.broker.Close()) }()
	if r.client, err = r.newClient(kgo.RecordPartitioner(kgo.ManualPartitioner())); err != nil {
		return r.broker.name(), err
	}
	defer r.client.Close()
	r.admin = kadm.NewClient(r.client)

	err = t.play(r)
	for _, d := range r.drivers {
		if err != nil && !errors.Is(err, errWrong) {
			err = fmt.Errorf("%w\n%s", err, d.tail())
		}
		err = errors.Join(err, d.kill())
	}
	switch {
	case o.Plant && err == nil:
		return r.broker.name(), errors.New("the planted error went unnoticed")
	case o.Plant && errors.Is(err, errWrong):
		fmt.Printf("  noticed: %v\n", err)
		return r.broker.name(), nil
	}
	return r.broker.name(), err
}

func (r *run) servers() string { return strings.Join(r.broker.addresses(), ",") }

func (r *run) newClient(options ...kgo.Opt) (*kgo.Client, error) {
	return kgo.NewClient(append(options, kgo.SeedBrokers(r.broker.addresses()...), kgo.MetadataMinAge(time.Second/4))...)
}

// await waits until the condition returns nil. It gives up at once when a driver has crashed.
func (r *run) await(what string, condition func() error) error {
	var final error
	err := harness.Await(patience, what, func() error {
		for _, d := range r.drivers {
			final = errors.Join(final, d.supervise())
		}
		if final = errors.Join(final, r.ctx.Err()); final != nil {
			return nil
		}
		err := condition()
		if err != nil {
			time.Sleep(time.Second / 4) // leaves the CPU to the JVMs
		}
		return err
	})
	return errors.Join(final, err)
}

// inOrder runs the steps until one fails.
func inOrder(steps ...func() error) error {
	for _, step := range steps {
		if err := step(); err != nil {
			return err
		}
	}
	return nil
}

// disturb takes turns between the node faults and the given client faults. Before each fault,
// progress waits until the clients work again.
func (r *run) disturb(progress func() error, clientFaults ...func() error) error {
	if r.plant {
		return progress()
	}
	var steps []func() error
	for i := range max(len(nodeFaults), len(clientFaults)) {
		if i < len(clientFaults) {
			steps = append(steps, progress, clientFaults[i])
		}
		if i < len(nodeFaults) {
			steps = append(steps, progress, func() error { return r.broker.suffer(nodeFaults[i]) })
		}
	}
	return inOrder(steps...)
}
