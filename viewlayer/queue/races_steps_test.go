package queue

import (
	"context"
	"crypto/rand"
	"errors"
	"maps"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/racetest"
	"github.com/polylog-broker/polylog/logstore/seed"
	"github.com/polylog-broker/polylog/viewlayer/group"
	"github.com/polylog-broker/polylog/viewlayer/policy"
	"github.com/polylog-broker/polylog/viewlayer/publish"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// racer is a node of a race. Its steps concern the queue "q" unless they name another.
type racer struct {
	*stand
	ctx      context.Context
	groups   *group.Coordinator
	worker   *Holder
	leases   []Lease
	consumer *Consumer
	useStamp string
}

func newRacer(t *testing.T, store *logstore.Store, name string) *racer {
	r := &racer{stand: &stand{t: t, store: store}, ctx: t.Context()}
	r.clock.Store(time.Now().UnixMilli())
	r.topics = topic.Open(topic.Options{
		Store: store, Now: time.Now, NewID: func() topic.ID { return topic.ID([]byte(rand.Text())) },
		Automatic: true, DiscoveryTime: time.Minute,
	})
	after := func(d time.Duration) <-chan time.Time {
		if d == onAppendCooldown {
			return nil // or a slow run would have transactions that no step has made
		}
		return time.After(d)
	}
	var err error
	r.v, err = Open(r.ctx, Options{
		Store: store, Topics: r.topics, Router: routerOf(t, r.topics), Node: name, Shared: true,
		Undelivered: Keeping{Time: time.Hour, Bytes: 1 << 30},
		Now:         time.Now, After: after, Go: func(f func()) { go f() }, Logger: seed.Logger(t.Logf),
	})
	r.check(err)
	r.worker = r.holder("worker")
	return r
}

func openRacer(t *testing.T, store *logstore.Store, name string) racetest.Steps {
	r := newRacer(t, store, name)
	var err error
	r.groups, err = group.Open(group.Options{Store: store, Now: time.Now, NewID: rand.Text})
	r.check(err)
	t.Cleanup(r.groups.Close)
	r.v.AttachGroups(r.groups)
	go r.v.Follow(r.ctx)
	return r.steps()
}

func (r *racer) steps() racetest.Steps {
	all := r.messageSteps()
	for _, more := range []racetest.Steps{r.queueSteps(), r.consumerSteps(), r.sortingSteps(), r.jobSteps(), r.groupSteps()} {
		maps.Copy(all, more)
	}
	return all
}

// on makes a step that needs the queue.
func (r *racer) on(do func(q *Queue, words []string) any) func([]string) any {
	return func(words []string) any {
		q, err := r.v.Find("/", "q", "")
		if err != nil {
			return err
		}
		return do(q, words)
	}
}

func (r *racer) takeOne(q *Queue, noAck bool) any {
	body := "nothing"
	_, _, err := q.Get(r.ctx, r.worker, noAck, func(d *Delivery) {
		if body = string(d.Record.Value); !noAck {
			r.leases = append(r.leases, d.Lease)
		}
	})
	return racetest.Or(body, err)
}

// answer makes a step that answers each held message by itself.
func (r *racer) answer(how func(context.Context, []Lease) error) func([]string) any {
	return func([]string) any {
		var err error
		for ; len(r.leases) > 0; r.leases = r.leases[1:] {
			err = errors.Join(err, how(r.ctx, r.leases[:1]))
		}
		return err
	}
}

func offsetIn(words []string) int64 {
	n, _ := strconv.ParseInt(words[0], 10, 64) // the tables have digits
	return n
}

func (r *racer) messageSteps() racetest.Steps {
	return racetest.Steps{
		"publish": func(bodies []string) any {
			r.clock.Store(time.Now().UnixMilli())
			r.publish("q", bodies...)
			return nil
		},
		"produce":      r.on(func(q *Queue, ranks []string) any { r.produceWith(q.t.Shards[0], "x-priority", ranks...); return nil }),
		"produce-last": func(bodies []string) any { r.produce("q", 1, bodies...); return nil },
		"get":          r.on(func(q *Queue, _ []string) any { return r.takeOne(q, false) }),
		"take":         r.on(func(q *Queue, _ []string) any { return r.takeOne(q, true) }),
		"ack":          r.answer(r.worker.Settle),
		"commit-ack": r.answer(func(ctx context.Context, ls []Lease) error {
			return r.worker.Commit(ctx, ls, nil, new(publish.WriteBatch))
		}),
		"reject": r.answer(r.worker.Discard),
		"nack":   r.answer(func(ctx context.Context, ls []Lease) error { return r.worker.Requeue(ctx, ls, Nacked) }),
		"drop":   r.on(func(q *Queue, _ []string) any { return q.Drop(r.ctx, Position{}) }),
		"replay": r.on(func(q *Queue, _ []string) any { return q.Replay(r.ctx, Position{}) }),
		"merge":  r.on(func(q *Queue, _ []string) any { return q.mergeRequeued(r.ctx) }),
		"ready":  r.on(func(q *Queue, _ []string) any { return racetest.Or(q.Ready()) }),
		"purge":  func([]string) any { return racetest.Or(r.v.Purge(r.ctx, "/", "q", "")) },
		"truncate": r.on(func(q *Queue, words []string) any { // as retention does
			return racetest.ErrorOf(r.store.Commit(r.ctx, logstore.Txn{Do: []logstore.Op{logstore.TrimBefore(q.t.Shards[0], offsetIn(words))}}))
		}),
		"skip": r.on(func(q *Queue, words []string) any { // as a purge of release 0.5.0 does, which heeds no pause
			c := newCursor(q.t.ID, 0)
			move, _ := c.move(offsetIn(words))
			r.commitOps(move)
			return nil
		}),
		"cursor": r.on(func(q *Queue, _ []string) any {
			cursors, err := r.v.readCursors(q.t)
			return racetest.Or(positions(cursors), err)
		}),
		"redrive": func([]string) any { return racetest.Or(r.find("dead").Redrive(r.ctx, "", 1)) },
		"drain": func(words []string) any {
			q, err := r.v.Find("/", append(words, "q")[0], "")
			var bodies []any
			for err == nil && !slices.Contains(bodies, "nothing") {
				bodies = append(bodies, r.takeOne(q, true))
				err, _ = bodies[len(bodies)-1].(error)
			}
			return racetest.Or(bodies, err)
		},
	}
}

// declarationOf reads a name, the word "transient", and arguments such as x-expires=1000.
func declarationOf(words []string) Declaration {
	d := Declaration{Namespace: "/", Name: "q", Durable: true}
	var args []any
	for _, word := range words {
		name, value, isArgument := strings.Cut(word, "=")
		n, err := strconv.Atoi(value)
		switch {
		case word == "transient":
			d.Durable = false
		case !isArgument:
			d.Name = word
		case err == nil:
			args = append(args, name, n)
		case value == "true":
			args = append(args, name, true)
		default:
			args = append(args, name, value)
		}
	}
	d.Arguments = table(args...)
	return d
}

func (r *racer) queueSteps() racetest.Steps {
	return racetest.Steps{
		"create":  func([]string) any { r.createAs(topic.ImplicitKafka, "q", 1); return nil },
		"declare": func(words []string) any { return racetest.ErrorOf(r.v.Declare(r.ctx, declarationOf(words))) },
		"delete": func(only []string) any {
			return racetest.ErrorOf(r.v.Delete(r.ctx, "/", "q", "", slices.Contains(only, "unused"), slices.Contains(only, "empty")))
		},
		"set":     func(words []string) any { r.set("q", words[0], words[1]); return nil },
		"policy":  func(words []string) any { r.setPolicy(words[0], 1); return nil },
		"applied": r.on(func(q *Queue, _ []string) any { return AppliedTo(q.latestRules().topic).Policy }),
		"fetch":   r.on(func(q *Queue, _ []string) any { r.topics.NoteFetch(r.ctx, q.t); return nil }),
		"mark":    r.on(func(q *Queue, _ []string) any { return r.topics.MarkReaders(r.ctx, "", q.Topic()) }),
		"search":  func([]string) any { r.topics.NoteTopicSearch(r.ctx, "/"); return nil },
		"marked":  r.on(func(q *Queue, _ []string) any { return q.latestRules().topic.HasReaderMark() }),
		"stored":  func([]string) any { return r.stored("q") },
		"pause":   r.on(func(q *Queue, _ []string) any { return q.Pause(r.ctx) }),
		"resume":  r.on(func(q *Queue, _ []string) any { return q.Resume(r.ctx) }),
		"limit":   func([]string) any { return r.policies().SetLimit(r.ctx, policy.Holder{Name: "/"}, policy.MaxQueues, 1) },
		"grow":    r.on(func(q *Queue, _ []string) any { return r.topics.Grow(r.ctx, q.Topic(), 2) }),
		"renew":   r.on(func(q *Queue, _ []string) any { return racetest.Or(r.v.Renew(r.ctx, q.t)) }),
		"used": r.on(func(q *Queue, _ []string) any { // by a client, since this step was last taken
			before := r.useStamp
			_, r.useStamp = r.v.UseStamp(q.t)
			return r.useStamp != before
		}),
		"declarers": r.on(func(q *Queue, _ []string) any {
			all, _, err := r.v.redeclarers(q.t.ID)
			return racetest.Or(len(all), err)
		}),
		// The ghost is a further node, which has died after its step.
		"ghost": func(words []string) any { return newRacer(r.t, r.store, "ghost").steps()[words[0]](words[1:]) },
		"start": func([]string) any { return newRacer(r.t, r.store, "ghost").v.epoch },
	}
}

func (r *racer) consumerSteps() racetest.Steps {
	recallKey := func(q *Queue) string { return ofTopic(recallPrefix, q.t.ID) + "ghost" } // only the step answers it
	return racetest.Steps{
		"cancel": func([]string) any { return r.consumer.Cancel(r.ctx) },
		"consume": r.on(func(q *Queue, words []string) any {
			c, err := q.Consume(r.ctx, Subscription{Holder: r.worker, Sink: newSink(1), Exclusive: slices.Contains(words, "exclusive")})
			if r.consumer = c; err == nil {
				r.t.Cleanup(func() { _ = c.Cancel(context.Background()) }) // its queue may be gone
			}
			return err
		}),
		"tickets": r.on(func(q *Queue, _ []string) any {
			counter, err := q.ticketCounter()
			return racetest.Or(counter.at, err)
		}),
		"stream":       r.on(func(q *Queue, _ []string) any { return racetest.ErrorOf(q.register(r.ctx, false, streamerPriority)) }),
		"was-consumed": r.on(func(q *Queue, _ []string) any { return r.v.hasHadConsumer(q.t) }),
		"block":        func([]string) any { return r.v.setState(r.consumer.reg.key, consumerBlocked) },
		"recall": r.on(func(q *Queue, words []string) any {
			r.commitOps(logstore.Put(recallKey(q), []byte(words[0])))
			return nil
		}),
		"answer": r.on(func(q *Queue, _ []string) any {
			recall, _ := r.store.Get(recallKey(q))
			return racetest.Or(string(recall), r.v.answerRecall(r.ctx, logstore.Event{Key: recallKey(q), Value: recall}))
		}),
	}
}

// sortingSteps concern a queue with the priorities up to 2.
func (r *racer) sortingSteps() racetest.Steps {
	return racetest.Steps{
		"adopt": r.on(func(q *Queue, _ []string) any {
			return racetest.ErrorOf(r.v.adopt(r.ctx, q.Topic(), declarationOf([]string{"x-max-priority=2"})))
		}),
		"urgent":  r.on(func(q *Queue, bodies []string) any { return r.publishWithPriority(q.Topic(), 2, bodies[0]) }),
		"sort":    r.on(func(q *Queue, _ []string) any { return q.sortAdopted(r.ctx) }),
		"give-up": r.on(func(q *Queue, _ []string) any { return q.endSorting(r.ctx) }),
	}
}

func (r *racer) jobSteps() racetest.Steps {
	job := func(round func(context.Context) (time.Duration, error)) func([]string) any {
		return func([]string) any { return errors.Join(racetest.ErrorOf(round(r.ctx)), racetest.ErrorOf(round(r.ctx))) }
	}
	return racetest.Steps{
		"expire":       job(r.v.NewExpirer().Round),
		"retry":        job(r.v.NewRetrier().Round),
		"keep":         job(r.v.NewMoveKeeper().Round),
		"retain":       job(r.v.NewSettledSweeper(topic.StandardDefaults, time.Second).Round),
		"sweep":        job(r.v.Sweep),
		"sweep-shares": func([]string) any { return r.v.shares.sweep(r.ctx) },
		"reap": func(dead []string) any {
			return r.v.Reap(r.ctx, func(node string, _ uint64) bool { return node == dead[0] })
		},
	}
}

// groupSteps concern the consumer group "g" and the share group "q".
func (r *racer) groupSteps() racetest.Steps {
	move := Move{Group: "g", Timeout: 3 * moveIdle}
	return racetest.Steps{
		"move":   r.on(func(q *Queue, _ []string) any { return racetest.ErrorOf(q.MoveToGroup(r.ctx, move)) }),
		"back":   r.on(func(q *Queue, _ []string) any { return racetest.ErrorOf(q.MoveFromGroup(r.ctx, move)) }),
		"commit": func(words []string) any { movingStand{r.stand, r.groups}.commitOffset(offsetIn(words)); return nil },
		"follow": func([]string) any { return racetest.ErrorOf(r.v.NewMoveKeeper().Round(r.ctx)) },
		"forget": func([]string) any { // the group's offset expires, as in release 0.5.0
			key, _, _ := r.store.Seek("g/b/")
			r.commitOps(logstore.Remove(key))
			return nil
		},
		"starts": r.on(func(q *Queue, _ []string) any {
			all, err := r.v.SharePositions(r.ctx, "/", "q")
			return racetest.Or(all[q.t.ID], err)
		}),
		"offsets": r.on(func(q *Queue, _ []string) any {
			offsets, _, err := r.groups.Committed("g", q.t)
			return racetest.Or(offsets, err)
		}),
		"share": r.on(func(q *Queue, words []string) any {
			return racetest.ErrorOf(r.v.OpenShareSession("q", "member", nil).queueOf(r.ctx, q.t, func(t *topic.Topic) ([]int64, logstore.Condition, error) {
				return slices.Repeat([]int64{offsetIn(words)}, len(t.Shards)), logstore.KeyAbsent("none"), nil
			}))
		}),
		"reset": r.on(func(q *Queue, words []string) any {
			part := 0
			if slices.Contains(words, "last") {
				part = 1
			}
			return r.v.ResetShare(r.ctx, groupWithoutMembers{r.store}, q.t, "q", map[int]int64{part: offsetIn(words)})
		}),
		"share-take": r.on(func(q *Queue, _ []string) any {
			share, err := r.v.shares.takenBy(q.t, "q")
			if err == nil {
				q, err = r.v.queue(share)
			}
			if err != nil {
				return err
			}
			result := r.takeOne(q, true)
			if _, isGone := result.(*GoneError); isGone { // a member subscribes to the new share
				return logstore.ErrConflict
			}
			return result
		}),
	}
}

// groupWithoutMembers is a share group that begins at the first offsets.
type groupWithoutMembers struct{ store *logstore.Store }

func (groupWithoutMembers) ShareBeginning(_ context.Context, _ string, t *topic.Topic) ([]int64, error) {
	return make([]int64, len(t.Shards)), nil
}

func (g groupWithoutMembers) ChangeShareGroup(ctx context.Context, _, _ string, change func() (logstore.Txn, error)) error {
	txn, err := change()
	if err != nil {
		return err
	}
	return racetest.ErrorOf(g.store.Commit(ctx, txn))
}
