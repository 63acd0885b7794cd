package history

import (
	"context"
	"fmt"
	"math/rand/v2"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/polylog-broker/polylog/e2e/harness"
)

// In the scenes "both" and "back", `polylog import -follow` joins the nodes with an old broker.
// That broker is another Polylog, and has no faults.

// importEvery is how many histories there are for one with each of these scenes. They make a
// history last longer, and the command asks both sides all the time.
const importEvery = 16

// addImports begins a scene some seconds before a fault of a node, because the command takes that
// long to start. A healing between the two would put the fault off until the scene is over.
func (d *drawer) addImports() {
	var starts []time.Duration
	var healed time.Duration
	for _, s := range d.all(names(faults)...) {
		if f := faults[s.verb]; f.alone || s.verb == "calm" {
			healed = s.at
		} else if (f.onNode != nil || f.onAll != nil) && s.at > healed {
			starts = append(starts, max(healed, s.at-between(d.Rand, 2*time.Second, 10*time.Second)))
		}
	}
	for _, name := range names(faults) {
		if faults[name].imports && len(starts) > 0 && d.IntN(importEvery) == 0 {
			d.addFault(name, pick(d.Rand, starts...))
		}
	}
	d.sort()
}

// side is where a client connects, in the command's words.
type side string

const (
	here  side = "here"  // any node
	there side = "there" // the old broker
)

func (s side) other() side { return map[side]side{here: there, there: here}[s] }

// migration is what the two scenes share.
type migration struct {
	scene
	old     *harness.Broker
	via     *harness.Broker // the node of the command's first copy
	parcels []*parcel       // by number, under mu
}

// parcel is a message whose body is its number. No client sends it again, so each repeat is the
// work of a broker or of the command. mu guards the flags.
type parcel struct {
	number int
	from   side
	sent   time.Time

	isConfirmed, isAborted, isHandled bool
}

func (p *parcel) body() []byte { return fmt.Append(nil, p.number) }

func (s scene) startOldBroker() *migration {
	old, err := harness.Launch(harness.Options{Alone: true, Env: []string{"POLYLOG_STORAGE_SEGMENT_BYTES=1MiB", "POLYLOG_GROUP_INITIAL_DELAY=0s"}})
	s.must(err)
	return &migration{scene: s, old: old, via: s.cluster.Nodes[rand.IntN(s.nodes)]}
}

func (m *migration) mustAtOld(args ...string) {
	_, err := m.commandAt(m.old, args...)
	m.must(err)
}

// inBackground runs some copies of a function. Its result ends their context, and waits for them.
func (s scene) inBackground(copies int, run func(ctx context.Context, i int)) (stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	for i := range copies {
		running.Go(func() { run(ctx, i) })
	}
	return func() {
		cancel()
		running.Wait()
	}
}

// follow runs the command as a service manager does, because it fails at its start while its node
// is away. A cluster may get a second copy. The result ends the copies and the old broker.
func (m *migration) follow(line string) (end func()) {
	stop := m.inBackground(min(m.nodes, 1+rand.IntN(2)), func(ctx context.Context, i int) {
		node := m.after(m.via, i)
		log := commandLog{m.world, m.name + " via " + node.Name}
		for again := true; again; again = sleep(ctx, time.Second) {
			out, status, err := harness.Command{Args: append(strings.Fields(line), "-http", node.HTTP), Stderr: log}.Run(ctx)
			m.must(err)
			m.note("", "%s: the command ends with status %d: %q", log.name, status, out)
		}
	})
	return func() {
		stop()
		m.must(m.old.Close())
	}
}

// commandLog puts a command's warnings between the events. It takes no lock, because the command
// may be killed while it prints.
type commandLog struct {
	*world
	name string
}

func (l commandLog) Write(line []byte) (int, error) {
	_, err := fmt.Printf("%s %s: %s", l.clock(), l.name, line)
	return len(line), err
}

// retryAt is retry on one side.
func (m *migration) retryAt(at side, rule, what string, c *client, do func(*visit) error) {
	m.retry(rule, fmt.Sprint(what, " ", at), c, func(v *visit) error { return do(m.direct(v, at)) })
}

func (m *migration) direct(v *visit, to side) *visit {
	if to == there {
		v.node = m.old
	}
	return v
}

func (m *migration) newParcel(from side) *parcel {
	m.cue(cueWrite, m.via)
	m.mu.Lock()
	defer m.mu.Unlock()
	p := &parcel{number: len(m.parcels), from: from, sent: time.Now()}
	m.parcels = append(m.parcels, p)
	return p
}

// confirmParcel also gives a fault the cue to hit the command's node while the parcel crosses.
func (m *migration) confirmParcel(p *parcel) {
	m.cue(cueConfirm, m.via)
	m.mu.Lock()
	defer m.mu.Unlock()
	p.isConfirmed = true
	m.note("", "%s: %d is confirmed %s", m.name, p.number, p.from)
}

// parcelOf returns the parcel that a reader has got. The caller holds mu.
func (m *migration) parcelOf(body []byte) *parcel {
	n, err := strconv.Atoi(string(body))
	if err != nil || n < 0 || n >= len(m.parcels) || m.parcels[n].isAborted {
		m.wrong("forged", "%s has %q, which was aborted or never sent", m.name, body)
	}
	return m.parcels[n]
}

// unhandled returns the numbers of the confirmed parcels that are still owed. The caller holds mu.
func unhandled(parcels []*parcel) (numbers []int) {
	for _, p := range parcels {
		if p.isConfirmed && !p.isHandled {
			numbers = append(numbers, p.number)
		}
	}
	return numbers
}
