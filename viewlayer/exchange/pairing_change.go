package exchange

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"

	"github.com/polylog-broker/polylog/internal/errtype"
	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/viewlayer/access"
	"github.com/polylog-broker/polylog/viewlayer/internal/cutover"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// Pairing and unpairing take several transactions. The pairing is stored first and removed last, so
// PairingProblems reports an interrupted call, and repeating the call finishes it.

const (
	// pairWorkers is the number of topics that are changed at once, and so share a disk sync.
	pairWorkers = 64
	// boundAtOnce keeps a transaction, with its condition for each topic, within the log's limits.
	boundAtOnce = 1024
)

// PairRequest asks to pair an exchange. Omitted options keep the values of an existing pairing.
type PairRequest struct {
	Pairing
	Namespace string
	By        *access.Principal // nil: the broker itself
	// Topics, if not nil, replace those that the bindings and Match would select. Only their Name,
	// Partitions and Config are used.
	Topics []topic.Spec
	// Next names the exchanges that the caller will pair next, with the same options. The request
	// fails unless all of them can be paired too.
	Next []string
	// Reserved names the queues that links will declare. No new topic may have one of these names.
	Reserved []string
	DryRun   bool
}

// Paired is the result of Pair, with the names of the topics.
type Paired struct {
	Pairing
	Created   []string `json:"created"`
	Changed   []string `json:"changed"`
	Unchanged []string `json:"unchanged"`
	Warnings  []string `json:"warnings,omitempty"`
	DryRun    bool     `json:"dry_run"`
}

// Pair connects an exchange and its topics in both directions, durably. A *PairingError, an invalid
// option, a missing permission or an exceeded quota is detected before anything changes.
func (r *Router) Pair(ctx context.Context, request PairRequest) (done Paired, err error) {
	err = r.update(ctx, func() error {
		plan, err := r.planFirst(ctx, request)
		if err == nil && !request.DryRun {
			plan, err = plan.apply(ctx, &request)
		}
		if err == nil {
			done = plan.result
		}
		return err
	})
	return done, err
}

// planFirst checks a request's exchange together with the next ones, and returns its own plan.
func (r *Router) planFirst(ctx context.Context, request PairRequest) (first *pairPlan, _ error) {
	var totals pairTotals
	existing, seen := r.currentPairings(), map[string]bool{}
	for _, name := range append([]string{request.Exchange}, request.Next...) {
		if seen[name] {
			continue
		}
		seen[name], request.Exchange = true, name
		x, err := r.find(request.Namespace, name)
		if name == "" {
			x = defaultExchange
		} else if err != nil {
			return nil, err
		}
		plan, err := r.planPairing(&request, x, existing)
		if err == nil {
			err = cmp.Or(totals.admit(plan), ctx.Err())
		}
		if err != nil {
			return nil, err
		}
		first = cmp.Or(first, plan)
	}
	return first, nil
}

// CheckPairing returns the error with which Pair would refuse a request once the exchange exists.
func (r *Router) CheckPairing(request PairRequest, d Declaration) error {
	x, err := newExchange(d)
	if err == nil {
		_, err = r.planPairing(&request, x, r.currentPairings())
	}
	return err
}

// apply stores the pairing, and then plans again to include the topics that were created meanwhile.
func (p *pairPlan) apply(ctx context.Context, request *PairRequest) (final *pairPlan, err error) {
	x, err := p.r.findStored(ctx, p.namespace, p.Exchange)
	if err == nil {
		err = p.save(ctx, x)
	}
	if err == nil {
		final, err = p.r.planPairing(request, x, p.existing)
	}
	if err != nil {
		return nil, err
	}
	if !maps.Equal(final.Wildcards, p.Wildcards) {
		return nil, logstore.ErrConflict // the bindings have changed since the pairing was stored
	}
	final.raw = p.raw
	err = logstore.TryInParallel(nil, pairWorkers, len(final.steps), func(i int) error { return final.steps[i].run(ctx, p.r.topics) })
	for steps := range slices.Chunk(final.steps, boundAtOnce) {
		if err == nil {
			err = final.bind(ctx, steps)
		}
	}
	if err == nil {
		err = final.forgetSkipped(ctx)
	}
	if err != nil {
		return nil, fmt.Errorf("exchange %q is only partly paired, so repeat the command: %w", p.Exchange, err)
	}
	return final, nil
}

// forgetSkipped forgets the deleted topics whose names are now used for something else.
func (p *pairPlan) forgetSkipped(ctx context.Context) error {
	deleted := p.r.deletedTopics(p.namespace)[p.Exchange]
	names := slices.DeleteFunc(p.skipped, func(name string) bool { return deleted[name].Exchange == nil })
	if len(names) == 0 {
		return nil
	}
	return p.r.commit(ctx, logstore.Txn{Do: p.forgetTopics(names)})
}

func (p *pairPlan) save(ctx context.Context, x *exchange) (err error) {
	if p.raw, err = json.Marshal(p.pairing); err != nil || p.earlier() != nil && bytes.Equal(p.earlier().raw, p.raw) {
		return err
	}
	if err := p.r.store.Memory().AdmitState(2*entryBytes + 2*len(p.raw)); err != nil {
		return err
	}
	return p.r.commit(ctx, logstore.Txn{
		If: []logstore.Condition{p.existing.unchanged(), x.exists()},
		Do: []logstore.Op{logstore.Put(p.key(), p.raw), p.r.restamp(pairingStampKey)},
	})
}

func (s *pairStep) run(ctx context.Context, topics *topic.Catalog) (err error) {
	if s.topic == nil {
		s.topic, err = topics.Create(ctx, s.spec)
	} else if s.changes != nil {
		if err = topics.Alter(ctx, s.topic, s.changes); err == nil {
			s.topic, err = topics.Current(s.topic)
		}
	}
	if errtype.Is[*topic.ExistsError](err) || errtype.Is[*topic.UnknownError](err) || err == nil && s.topic.IsDeclared() {
		return logstore.ErrConflict // a client has created, deleted or adopted it since the plan
	}
	return err
}

// bind binds topics and marks them as paired.
func (p *pairPlan) bind(ctx context.Context, steps []pairStep) error {
	r := p.r
	txn := logstore.Txn{If: []logstore.Condition{logstore.KeyIs(p.key(), p.raw), p.x.exists()}}
	for _, s := range steps {
		t := s.topic
		if r.PairedWith(t) == p.Exchange && r.hasPairedBinding(p.pairing, p.x, t) {
			continue
		}
		put, err := r.putPairedBinding(p.pairing, p.x, t.Name, t.ID)
		if err != nil {
			return err
		}
		txn.If, txn.Do = append(txn.If, t.Unchanged()), append(txn.Do, put, p.mark(t.ID), logstore.Remove(deletedKey(p.namespace, t.Name)))
	}
	if txn.Do == nil {
		return nil
	}
	txn.Do = append(txn.Do, r.restamp(stampPrefix+p.x.id))
	return r.commit(ctx, txn)
}

func (p *pairing) mark(id topic.ID) logstore.Op {
	return logstore.Put(pairedKey(p.namespace, id), []byte(p.Exchange))
}

func (r *Router) putPairedBinding(p *pairing, x *exchange, name string, id topic.ID) (logstore.Op, error) {
	raw, err := r.admitBinding(x.matches, new(p.binding(name)))
	return logstore.Put(p.bindingKey(x, name, id), raw), err
}

// Unpair removes a pairing with its bindings and routes, durably, and returns its topics, which
// keep their records. It returns a *PairingError if a cutover uses one of them.
func (r *Router) Unpair(ctx context.Context, by *access.Principal, exchange string, dryRun bool) (topics []*topic.Topic, err error) {
	err = r.update(ctx, func() error {
		p := r.currentPairings().in[by.Vhost()][exchange]
		if p == nil {
			return &PairingError{exchange, "is not paired"}
		}
		topics = r.PairedTopics(p.namespace, exchange)
		if err := r.checkUnpairing(by, p, topics); err != nil || dryRun {
			return err
		}
		if err := r.disconnect(ctx, p, topics); err != nil {
			return err
		}
		ops := p.forgetTopics(slices.Sorted(maps.Keys(r.deletedTopics(p.namespace)[exchange])))
		err := r.commit(ctx, logstore.Txn{Do: append(ops, logstore.Remove(p.key()), r.restamp(pairingStampKey)), FreesSpace: true})
		if err != nil {
			return err
		}
		return r.disconnect(ctx, p, r.PairedTopics(p.namespace, exchange)) // also disconnect the topics that were created meanwhile
	})
	return topics, err
}

func (r *Router) checkUnpairing(by *access.Principal, p *pairing, topics []*topic.Topic) error {
	for _, t := range topics {
		if err := cmp.Or(by.Allow(access.AlterConfigs, access.Topic(t)), r.allowPaired(by, p, t)); err != nil {
			return err
		}
		if name := cutover.AnyQueueOf(r.store, t.ID); name != "" {
			queue := "a queue"
			if found, err := r.topics.Find(p.namespace, name); err == nil && by.May(access.Describe, access.Topic(found)) {
				queue = fmt.Sprintf("queue %q", name)
			}
			reason := fmt.Sprintf("cannot be unpaired, because %s is cut over to topic %q; move the queue back or delete it first", queue, t.Name)
			return &PairingError{p.Exchange, reason}
		}
	}
	return p.allowPattern(by)
}

func (r *Router) disconnect(ctx context.Context, p *pairing, topics []*topic.Topic) error {
	resets := []topic.Change{{Op: topic.Reset, Name: topic.ConfigRouteExchange}, {Op: topic.Reset, Name: topic.ConfigRouteKey}}
	return logstore.TryInParallel(nil, pairWorkers, len(topics), func(i int) error {
		t := topics[i]
		if p.routes(t) {
			if err := r.topics.Alter(ctx, t, resets); err != nil && !errtype.Is[*topic.UnknownError](err) {
				return err
			}
		}
		ops := append(r.removePaired(p, t.Name, t.ID), r.markUnpaired(p, t))
		return r.commit(ctx, logstore.Txn{Do: ops, FreesSpace: true})
	})
}

// removePaired returns the operations that remove a paired topic's mark and binding.
func (r *Router) removePaired(p *pairing, name string, id topic.ID) []logstore.Op {
	ops := []logstore.Op{logstore.Remove(pairedKey(p.namespace, id))}
	if x, err := r.find(p.namespace, p.Exchange); err == nil {
		ops = append(ops, logstore.Remove(p.bindingKey(x, name, id)))
	}
	return ops
}
