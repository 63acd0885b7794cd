package harness

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"syscall"
	"testing"

	"github.com/polylog-broker/polylog/e2e/sim"
)

// simulatedBinary stands for the polylog binary in a simulation.
const simulatedBinary = "polylog"

// simulatedDefaults keep a simulated broker from asking the real machine. Its segments are small,
// because the simulated disk copies the reserved room of each segment that is cut off.
// With any value of container.guess, a broker would look for other brokers' files on the machine.
// Deriving the nodes' certificate would take most of the real time of each simulated start.
var simulatedDefaults = []string{"POLYLOG_LIMITS_MEMORY=8GiB", "POLYLOG_STORAGE_SEGMENT_BYTES=4MiB", PlaintextNodes}

// Program is polylog's main function.
type Program func(ctx context.Context, args []string, stdin io.Reader, stdout, stderr io.Writer) (status int)

// program is what simulated processes run. Main sets it, so that programs that only start real
// processes need not link the broker.
var program Program

// Main is sim.Main for tests whose brokers and commands are to run in the simulation too.
func Main(m *testing.M, p Program) {
	program = p
	sim.Main(m)
}

// enterSimulation is nil unless tests are simulated by default.
var enterSimulation func(*testing.T)

// SimulateByDefault makes Start and StartCluster move each unlisted test into a simulation. As
// with sim.Test, the child process repeats what the test did before. Call it before Main.
func SimulateByDefault(m *testing.M, realTime sim.RealTime) {
	enterSimulation = sim.OnDemand(m, realTime)
}

// simulateUnlessListed does not return if a child process has run the test.
func simulateUnlessListed(t T) {
	if test, isTest := t.(*testing.T); isTest && enterSimulation != nil {
		enterSimulation(test)
	}
}

// Host returns the machine of a broker in a simulation.
func (b *Broker) Host() *sim.Host { return &b.host }

// CutPower ends all nodes as a power loss does. It needs a simulation.
func (b *Broker) CutPower() error {
	if !sim.Running() {
		return errors.New("only a simulated broker can lose power")
	}
	for _, n := range b.All() {
		n.process().expectEnd()
		n.host.CutPower()
	}
	return b.Kill()
}

// simulate starts polylog on a simulated host.
func simulate(host *sim.Host, argv, env []string, stdin io.Reader, stdout, stderr io.Writer) (*sim.Process, error) {
	if argv[0] != simulatedBinary || program == nil {
		return nil, fmt.Errorf("a simulation runs only the program that TestMain has given to harness.Main, and not %s", argv[0])
	}
	args := slices.Clone(argv[1:])
	return host.Start(slices.Concat(simulatedDefaults, env), func(ctx context.Context) int {
		return program(ctx, args, stdin, stdout, stderr)
	}), nil
}

// startSimulated is startProcess in a simulation.
func (b *Broker) startSimulated() (*process, error) {
	out, err := os.OpenFile(b.logFile, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	if err != nil {
		return nil, fmt.Errorf("opening the log of %s: %w", b.Name, err)
	}
	p := &process{name: b.Name, log: b.logFile, done: make(chan struct{})}
	printed := io.MultiWriter(out, cmp.Or(b.Echo, io.Discard))
	if p.simulated, err = simulate(&b.host, b.args, b.env, nil, printed, printed); err != nil {
		return nil, errors.Join(err, out.Close())
	}
	go func() {
		switch status := p.simulated.Wait(); status {
		case 0:
		case sim.Killed:
			p.err = errors.New("signal: killed")
		default:
			p.err = fmt.Errorf("exit status %d", status)
		}
		out.Close() // each line was written at once
		close(p.done)
	}()
	return p, nil
}

// sendSimulated does what a signal does to a broker.
func sendSimulated(p *sim.Process, s syscall.Signal) {
	switch s {
	case syscall.SIGTERM, syscall.SIGINT:
		p.Terminate()
	case syscall.SIGSTOP:
		p.Pause()
	case syscall.SIGCONT:
		p.Resume()
	default:
		p.Kill()
	}
}

func (n *Network) cutSimulated(ways [][2]int) (heal func() error) {
	var heals []func()
	for _, w := range ways {
		heals = append(heals, n.hosts[w[0]].Cut(n.hosts[w[1]]))
	}
	return func() error {
		for _, heal := range heals {
			heal()
		}
		return nil
	}
}
