package history

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/polylog-broker/polylog/e2e/harness"
)

// begin adds a period that begins now to a list.
func (w *world) begin(periods *[]*period) *period {
	w.mu.Lock()
	defer w.mu.Unlock()
	p := &period{from: time.Now()}
	*periods = append(*periods, p)
	return p
}

// end ends a period by a command. If that has failed, or a node may not have heard of it, the
// period lasts until the cluster has healed.
func (w *world) end(p *period, err error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if err != nil || w.upset {
		w.doubtful = append(w.doubtful, p)
	} else {
		p.until = time.Now()
	}
}

// repeat runs a command until it succeeds or says one of some words, however long faults last.
func (w *world) repeat(line string, enough ...string) {
	w.await("stuck", w.script.longest()+patience, "polylog "+line+" succeeds", func() error {
		out, err := w.command(strings.Fields(line)...)
		for _, words := range enough {
			if strings.Contains(out, words) {
				return nil
			}
		}
		return err
	})
}

func purge(w *world, f *flow, _ time.Duration) {
	p, count := &purging{&period{from: time.Now()}, -1}, 0
	w.mu.Lock()
	f.purges = append(f.purges, p)
	w.mu.Unlock()
	err := within(20*time.Second, func(ctx context.Context) error {
		ch, err := w.operator(ctx).channel()
		if err == nil {
			count, err = ch.QueuePurge(f.name, false)
		}
		return err
	})
	if w.note("", "%s is purged of %d: %v", f.name, count, err); err != nil {
		w.end(p.period, err)
		return
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	p.until, p.count = time.Now(), count
}

func grow(w *world, f *flow, _ time.Duration) {
	f.hasGrown.Store(true)
	err := within(20*time.Second, func(ctx context.Context) error {
		return w.operator(ctx).withKafka(func(c *kgo.Client) error {
			res, err := kadm.NewClient(c).CreatePartitions(ctx, 1, f.name)
			return errors.Join(err, res.Error())
		})
	})
	w.note("", "%s grows: %v", f.name, err)
}

func pauseQueue(w *world, f *flow, hold time.Duration) {
	p := w.begin(&f.pauses)
	_, err := w.command("queue", "pause", f.name)
	if err == nil {
		w.setClosure(f, closure{since: time.Now()})
	}
	time.Sleep(hold)
	w.setClosure(f, closure{})
	w.resume(f)
	w.endUndone(p, err)
}

// endUndone ends the period of a command that has been reversed. If the command has failed during
// a fault, it may still take effect, and its period lasts until undoCommands.
func (w *world) endUndone(p *period, err error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if p.until.IsZero() && (err == nil || !w.wasUnhealed(p.from)) {
		p.until = time.Now()
	}
}

// endCommands is called when a queue is surely neither moved nor paused.
func (w *world) endCommands(f *flow) {
	for _, p := range slices.Concat(f.moves, f.pauses) {
		w.endUndone(p, nil)
	}
}

func (w *world) resume(f *flow) { w.repeat("queue resume " + f.name) }

// applyPolicy gives a queue a TTL and a length limit for a while.
func applyPolicy(w *world, f *flow, hold time.Duration) {
	_, _ = w.command("policy", "set", f.name, "^"+f.name+"$", fmt.Sprint("max-length=5,message-ttl=", policyTTL.Milliseconds())) // it may fail
	time.Sleep(hold)
	w.clearPolicy(f)
}

func (w *world) clearPolicy(f *flow) { w.repeat("policy clear "+f.name, "no policy", "not found") }

func isMovable(f *flow) bool { return f.isQueue }

// move hands a queue to a Kafka group, which works for a while, and takes it back.
func move(w *world, f *flow, hold time.Duration) {
	c := w.newMovedClient(f)
	f.hasMoved.Store(true)
	p := w.begin(&f.moves)
	_, err := w.command("move", f.name, "-to-group", f.movedGroup(), "-timeout", "5s")
	if err == nil {
		w.setClosure(f, closure{time.Now(), true})
		w.note("moves", "%s is moved", f.name)
		_ = within(hold, func(ctx context.Context) error { c.run(ctx); return nil })
	}
	w.moveBack(f)
	w.endUndone(p, err)
}

func (f *flow) movedGroup() string { return f.name + "-moved" }

// newMovedClient returns a member of that group.
func (w *world) newMovedClient(f *flow) *client {
	return w.newClient("read", f, "moved", clientKind{visit: readAsGroup, takes: true})
}

func (w *world) moveBack(f *flow) {
	w.setClosure(f, closure{})
	// Without -force, the command refuses a backlog that a TTL or a length limit would drop.
	w.repeat("move "+f.name+" -from-group "+f.movedGroup()+" -force", "is not moved")
}

// undoCommands reverses what a command that failed may have done later.
func (w *world) undoCommands(f *flow) {
	for _, s := range w.script.all("move", "hold", "policy") {
		if s.arg(0) == f.name && faults[s.verb].fits(f) {
			map[string]func(*flow){"move": w.moveBack, "hold": w.resume, "policy": w.clearPolicy}[s.verb](f)
		}
	}
	w.endCommands(f)
}

// setRights gives the restricted user all rights on some flows, and none on the others.
func (w *world) setRights(flows ...*flow) error {
	names := "^nothing$"
	for _, f := range flows {
		// These exchanges lead to every flow, but each client keeps to its own.
		names += `|^(amq\.default|amq\.topic|` + f.name + ")$"
	}
	_, err := w.command("permission", "set", restricted, "", names, names)
	return err
}

// grant lets the restricted user work with a flow for a while.
func grant(w *world, f *flow, hold time.Duration) {
	if !w.granting.TryLock() {
		return
	}
	defer w.granting.Unlock()
	// The right to write to the default exchange opens all flows.
	periods := map[*harness.Broker]*period{}
	w.mu.Lock()
	for _, b := range w.cluster.Nodes {
		periods[b] = &period{from: time.Now()}
		w.grants[b] = append(w.grants[b], periods[b])
	}
	w.mu.Unlock()
	granted := w.setRights(f)
	time.Sleep(hold)
	w.await("stuck", w.script.longest()+patience, "the rights are revoked", func() error { return w.setRights() })
	for _, b := range w.cluster.Nodes {
		w.endGrant(b, periods[b], granted)
	}
}

// endGrant lets faults excuse only a node that may not have heard of a revocation. A node that
// confirms a later write has heard of it.
func (w *world) endGrant(b *harness.Broker, p *period, granted error) {
	w.end(p, granted)
	ctx, cancel := context.WithTimeout(context.Background(), promptLimit)
	v := w.operator(ctx)
	v.node = b
	go func() {
		defer cancel()
		hasHeard := granted == nil && probes["AMQP"](v) == nil
		w.mu.Lock()
		defer w.mu.Unlock()
		if hasHeard && p.until.IsZero() {
			p.until = time.Now().Add(time.Second) // its connections follow the log a little later
		}
	}()
}

// replace removes a node from the cluster, and adds an empty one of its name.
func replace(w *world, b *harness.Broker, hold time.Duration) {
	w.must(b.Stop())
	w.repeat("cluster remove " + b.Name)
	time.Sleep(hold)
	w.must(os.RemoveAll(b.Dir))
	w.must(b.Begin())
}

// restore takes the manual's steps with a backup that has all messages, because the clients rest.
func restore(w *world, hold time.Duration) {
	w.withoutClients(func() {
		w.named["backup"]++
		backup, first := filepath.Join(os.TempDir(), fmt.Sprint("backup-", w.named["backup"])), w.cluster.Nodes[0]
		w.repeat("topic create "+rewound, "exists")
		time.Sleep(lastBytes)
		_, err := w.run("backup", "-http", w.victim("leader").HTTP, backup)
		w.must(err)
		lost := w.probeOffset()
		// The broker lives on after its backup, so the restore takes it back in time. Only the
		// probes write, and nobody is owed their messages. A bucket would move on too.
		if w.bucket == "" {
			restartAll((*harness.Broker).Kill)(w, 0)
			w.heal()
		}
		for _, b := range w.cluster.Nodes {
			w.must(wipe(b))
		}
		time.Sleep(hold)
		w.must(os.Rename(backup, first.Dir))
		w.restores.Add(1)
		w.abandonPublishes()
		if w.isCluster() {
			_, err = w.run("cluster", "recover", "-apply", first.Dir)
			w.must(err)
		}
		w.must(w.cluster.Start())
		if w.bucket != "" {
			w.repeat("tier adopt -replace")
		}
		w.expectGapHidden()
		if offset := w.probeOffset(); offset <= lost {
			w.wrong("forged", "a record gets the offset %d after a restore that has lost the offset %d", offset, lost)
		} else {
			w.expectResumed(lost+1, offset)
		}
		w.repeat("topic delete "+rewound, "no topic or queue")
		w.expectUnroutableKept()
	})
}

// rewound is a topic in which a restore loses a record.
const rewound = "rewound"

// probeOffset writes a record to the topic rewound, and returns its offset.
func (w *world) probeOffset() (offset int64) {
	w.await("stuck", patience, "a record is confirmed", func() error {
		return within(resumeLimit, func(ctx context.Context) error {
			return w.operator(ctx).withKafka(func(c *kgo.Client) error {
				r, err := c.ProduceSync(ctx, &kgo.Record{Topic: rewound}).First()
				offset = r.Offset
				return err
			})
		})
	})
	return offset
}

// expectGapHidden checks that the topic rewound looks as empty as it was at the backup.
func (w *world) expectGapHidden() {
	w.await("stuck", patience, "a restored empty topic ends at offset 0", func() error {
		return within(resumeLimit, func(ctx context.Context) error {
			return w.operator(ctx).withKafka(func(c *kgo.Client) error {
				ends, err := kadm.NewClient(c).ListEndOffsets(ctx, rewound)
				if end, found := ends.Lookup(rewound, 0); err != nil || !found || end.Offset != 0 {
					return fmt.Errorf("the ends are %v: %v", ends, err)
				}
				return nil
			})
		})
	})
}

// expectResumed checks that a consumer of the topic rewound gets from its position before a restore
// to a new record, without an offset reset.
func (w *world) expectResumed(position, offset int64) {
	stored := kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{rewound: {0: kgo.NewOffset().At(position)}})
	w.await("stuck", patience, "a consumer resumes after the restore", func() error {
		return within(resumeLimit, func(ctx context.Context) error {
			return w.operator(ctx).withKafka(func(c *kgo.Client) error {
				for {
					got := c.PollFetches(ctx)
					if got.Err() != nil || slices.ContainsFunc(got.Records(), func(r *kgo.Record) bool { return r.Offset == offset }) {
						return got.Err()
					}
				}
			}, stored, kgo.ConsumeResetOffset(kgo.NoResetOffset()))
		})
	})
}
