package history

import (
	"math/rand/v2"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/polylog-broker/polylog/e2e/sim"
)

// Takes slide only while workers on several nodes drain a backlog
// (docs/internals/queues.md#range-claims). A history with a crew builds such a backlog, and then
// runs commands and faults that race with those takes.

// addCrew adds workers and a backlog to the queues of half of the clusters that are not steady.
func (d *drawer) addCrew(length time.Duration) {
	if d.nodes == 1 || d.steady || d.IntN(2) == 0 {
		return
	}
	for _, f := range d.flows {
		if !f.isQueue {
			continue
		}
		for _, kind := range []string{"amqp", "amqp", pick(d.Rand, "amqp10", "stomp"), "get"} {
			d.add("read", f.name, kind)
		}
		at := between(d.Rand, 0, length/2).Round(time.Millisecond)
		d.script = append(d.script,
			step{at: at, hold: time.Second, verb: "hold", args: []string{f.name}},
			step{at: at, hold: 800 * time.Millisecond, verb: "rush", args: []string{f.name}})
		at += time.Second
		for range 4 {
			at += between(d.Rand, 50*time.Millisecond, 400*time.Millisecond)
			if name := pick(d.Rand, "withdraw", "withdraw", "purge", "hold", "move", "policy", "kill"); name == "kill" {
				d.addFault(name, at)
			} else if faults[name].fits(f) {
				d.addFault(name, at, f.name)
			}
		}
	}
	d.sort()
}

var peekedPosition = regexp.MustCompile(`partition (\d+), offset (\d+)`)

// withdraw drops one of the first ready messages. It counts as a purge of at most one message.
func withdraw(w *world, f *flow, _ time.Duration) {
	out, _ := w.command("queue", "peek", f.name, "-count", "30") // a failure shows no message
	ready := peekedPosition.FindAllStringSubmatch(out, -1)
	if len(ready) == 0 {
		return
	}
	at, p := ready[rand.IntN(len(ready))], &purging{&period{from: time.Now()}, 1}
	w.mu.Lock()
	f.purges = append(f.purges, p)
	w.mu.Unlock()
	out, err := w.command("queue", "drop", f.name, at[2], "-partition", at[1])
	w.end(p.period, err)
	if err == nil {
		w.note("drops", "%s has lost the offset %s to a drop", f.name, at[2])
	} else if strings.Contains(out, "is not ready") || strings.Contains(out, "does not exist") {
		w.mu.Lock()
		defer w.mu.Unlock()
		p.count = 0
	}
}

func TestSlidingTakesRaceWithCommandsAndAKill(t *testing.T) {
	t.Parallel()
	sim.Needed(t)
	crew := "for 10s; queue a; with a policy; write a amqp; " + strings.Repeat("read a amqp; ", 4) + "read a get; "
	backlog := "1s+1s hold a; 1s+800ms rush a; 4s+1s hold a; 4s+800ms rush a; "
	drops := "1700ms+0s withdraw a; 2100ms+0s withdraw a; 5100ms+0s withdraw a; " // the first cannot miss
	others := "2300ms+200ms hold a; 2700ms+0s purge a; 5200ms+300ms move a; 6s+1s policy a; 6200ms+1s kill n2"
	expectCounted(t, 3, crew+backlog+drops+others, "slid", "drops")
}
