package rabbitmq

import (
	"context"
	"encoding/json"
	"maps"
	"net/http"
	"slices"
	"time"

	"github.com/polylog-broker/polylog/gateway/importer"
	"github.com/polylog-broker/polylog/internal/tick"
)

// newcomers finds the queues and streams that are created at the source while Follow runs. It
// belongs to one goroutine, which meanwhile owns RabbitMQ.queues and RabbitMQ.defined.
type newcomers struct {
	*RabbitMQ
	keeper *keeper

	seen     map[[2]string]bool // the new queues in the last poll, by vhost and name
	taken    map[place]bool     // the new queues that are being imported
	old      map[place]bool     // the exchanges that the source had at the start
	imported map[string]bool    // the topology entries of the last poll, as JSON
}

// place identifies a queue or an exchange.
type place struct{ kind, vhost, name string }

func (q *rabbitQueue) place() place { return place{"queue", q.vhost, q.name} }

func (e entry) destination() place { return place{e.DestinationType, e.Vhost, e.Destination} }

func (r *RabbitMQ) newNewcomers(atStart definitions, k *keeper) *newcomers {
	n := &newcomers{RabbitMQ: r, keeper: k, taken: map[place]bool{}, old: map[place]bool{}}
	for _, x := range atStart.identities("exchanges") {
		n.old[place{"exchange", x.Vhost, x.Name}] = true
	}
	return n
}

// definitionsFunc gets the source's definitions, and the time at which their reading began.
type definitionsFunc func(context.Context, definitions, time.Time) error

// run passes the new queues to start, until ctx ends.
func (n *newcomers) run(ctx context.Context, start func([]*rabbitQueue), onDefinitions definitionsFunc) {
	var warned time.Time
	for wait := importer.RoundTime; tick.Sleep(ctx, wait) == nil; {
		began := time.Now()
		file, err := n.fetchDefinitions(ctx)
		wait = min(max(importer.RoundTime, 10*time.Since(began)), time.Minute) // a large source is polled less often
		if err == nil {
			err = onDefinitions(ctx, file, began)
		}
		if err == nil {
			err = n.look(ctx, file, start)
		}
		if err != nil && ctx.Err() == nil && time.Since(warned) > time.Minute {
			warned = time.Now()
			n.Warn("trying again: looking for new queues: " + err.Error())
		}
	}
}

// look polls the source, and prepares its new queues like those at the start of the import.
func (n *newcomers) look(ctx context.Context, file definitions, start func([]*rabbitQueue)) (err error) {
	n.warnOfFederation(file)
	part := *n.RabbitMQ
	if part.queues, err = n.choose(ctx, file); err != nil {
		return err
	}
	part.lowerLimits(file)
	if err := part.skipNameConflicts(ctx, file); err != nil {
		return err
	}
	for _, q := range part.open() {
		n.taken[q.place()] = true
	}
	if err := n.writeTopology(ctx, &part, file); err != nil || len(part.queues) == 0 {
		return err
	}
	if err := part.prepare(ctx, n.keeper); err != nil {
		return err
	}
	if err := part.foresee(ctx); err != nil {
		return err
	}
	for _, q := range part.queues {
		n.defined[[2]string{q.vhost, q.name}] = true
	}
	n.queues = append(n.queues, part.queues...)
	sortQueues(n.queues)
	for _, q := range part.open() {
		n.Sayf("%s is new at the source, and is followed too", q.object())
	}
	start(part.open())
	return nil
}

// choose returns the new queues that can be followed now. A new queue with consumers belongs to a
// service that has not moved. A queue must appear in two polls, so that its consumers can start.
func (n *newcomers) choose(ctx context.Context, file definitions) ([]*rabbitQueue, error) {
	var queues []*rabbitQueue
	seen := map[[2]string]bool{}
	for _, e := range file.entries("queues") {
		key, q := [2]string{e.Vhost, e.Name}, queueOf(e)
		if n.defined[key] || !n.Queues.Matches(q.name) || q.withheld != nil || n.Both && !(q.isStream && slices.Contains(n.joins.names, q.vhost)) {
			continue
		}
		seen[key] = true
		if n.seen[key] {
			q.withheld, queues = errUndefined, append(queues, q)
		}
	}
	n.seen = seen
	sortQueues(queues)
	refusals := map[*rabbitQueue]error{}
	if err := n.readLengths(ctx, queues, func(q *rabbitQueue, why error) { refusals[q] = why }); err != nil {
		return nil, err
	}
	return slices.DeleteFunc(queues, func(q *rabbitQueue) bool {
		switch {
		case refusals[q] != nil:
			n.WarnOnce("%v is new at the source, and is not followed: %v", q, refusals[q])
		case q.consumers > 0 && !q.isStream:
			n.WarnOnce("%v is new at the source, and is followed once it has no consumers there", q)
		case !n.Definitions && importer.HasStatus(n.Get(ctx, q.path(), new(struct{})), http.StatusNotFound):
			n.WarnOnce("%v is new at the source, and is followed once it is declared here", q)
		default:
			q.withheld = nil
			return false
		}
		return true
	}), nil
}

// writeTopology imports the new queues, and the bindings and new exchanges that lead to them. Each
// entry is imported only once, so local changes are kept.
func (n *newcomers) writeTopology(ctx context.Context, part *RabbitMQ, file definitions) error {
	if !n.Definitions || len(n.taken) == 0 {
		return nil
	}
	imported, fresh := map[string]bool{}, definitions{}
	for section, entries := range n.topology(file) {
		var list []json.RawMessage
		_ = json.Unmarshal(entries, &list) // an absent section has no entries
		list = slices.DeleteFunc(list, func(raw json.RawMessage) bool {
			imported[string(raw)] = true
			return n.imported[string(raw)]
		})
		if len(list) > 0 {
			fresh[section], _ = json.Marshal(list) // the entries are valid JSON
		}
	}
	if len(fresh) > 0 {
		ctx, cancel := context.WithTimeout(ctx, definitionsTimeout)
		defer cancel()
		var vhosts []string
		for _, q := range part.queues {
			vhosts = append(vhosts, q.vhost)
		}
		if err := n.createVhosts(ctx, slices.Compact(vhosts)); err != nil {
			return err
		}
		body, _ := json.Marshal(fresh)
		if err := part.postDefinitions(ctx, body, false); err != nil {
			return err
		}
	}
	n.imported = imported
	return nil
}

func (n *newcomers) topology(file definitions) definitions {
	wanted, bindings := maps.Clone(n.taken), file.entries("bindings")
	for before := 0; before < len(wanted); {
		before = len(wanted)
		for _, b := range bindings {
			if source := (place{"exchange", b.Vhost, b.Source}); wanted[b.destination()] && !n.old[source] {
				wanted[source] = true
			}
		}
	}
	part := definitions{"queues": file["queues"], "exchanges": file["exchanges"], "bindings": file["bindings"]}
	part.filter("queues", func(e entry) bool { return wanted[place{"queue", e.Vhost, e.Name}] })
	part.filter("exchanges", func(e entry) bool { return wanted[place{"exchange", e.Vhost, e.Name}] })
	part.filter("bindings", func(e entry) bool { // the bridge copies a binding's arguments with their types
		return wanted[e.destination()] && !(n.Both && len(e.Arguments) > len("{}"))
	})
	return part
}
