package schema

import (
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/polylog-broker/polylog/viewlayer/topic"
)

const (
	recentMax  = 20   // schema violations kept per topic
	talliesMax = 1000 // topics
)

// Tally counts the schema violations that this node has seen in a topic since it started.
type Tally struct {
	Vhost, Topic string
	Counts       map[topic.Outcome]int64
	Recent       []Violation // oldest first
}

// Violation is a schema violation, with the time at which it occurred.
type Violation struct {
	topic.Violation
	At time.Time
}

type tallies struct {
	mu  sync.Mutex
	all map[contractKey]*Tally // keyed by topic name, as the metrics are
}

// Note implements topic.Schemas.
func (r *Registry) Note(m topic.Violation) {
	ts, key := &r.tallies, contractKey{m.Topic.Namespace, m.Topic.Name}
	ts.mu.Lock()
	defer ts.mu.Unlock()
	t := ts.all[key]
	if t == nil {
		if len(ts.all) >= talliesMax {
			delete(ts.all, slices.MinFunc(slices.Collect(maps.Keys(ts.all)), func(a, b contractKey) int {
				return ts.all[a].lastTime().Compare(ts.all[b].lastTime())
			}))
		}
		t = &Tally{Vhost: m.Topic.Namespace, Topic: m.Topic.Name, Counts: map[topic.Outcome]int64{}}
		ts.all[key] = t
	}
	if len(t.Recent) > 0 && t.Recent[0].Topic.ID != m.Topic.ID { // the topic was recreated
		t.Recent = nil
		clear(t.Counts)
	}
	t.Counts[m.Outcome]++
	t.Recent = append(t.Recent[max(len(t.Recent)+1-recentMax, 0):], Violation{m, r.Now()})
}

func (t *Tally) lastTime() time.Time { return t.Recent[len(t.Recent)-1].At }

// TallyOf returns the tally of a topic, which may be empty.
func (r *Registry) TallyOf(of *topic.Topic) Tally {
	r.tallies.mu.Lock()
	defer r.tallies.mu.Unlock()
	t := r.tallies.all[contractKey{of.Namespace, of.Name}]
	if t == nil || t.Recent[0].Topic.ID != of.ID {
		return Tally{Vhost: of.Namespace, Topic: of.Name}
	}
	return Tally{t.Vhost, t.Topic, maps.Clone(t.Counts), slices.Clone(t.Recent)}
}

// Tallies returns the counts of all topics, without the recent schema violations.
func (r *Registry) Tallies() (all []Tally) {
	r.tallies.mu.Lock()
	defer r.tallies.mu.Unlock()
	for _, t := range r.tallies.all {
		all = append(all, Tally{Vhost: t.Vhost, Topic: t.Topic, Counts: maps.Clone(t.Counts)})
	}
	return all
}

// ForgetVhost drops the tallies of a deleted vhost, and the versions that its topics were checked
// against. The registry of a new vhost assigns the same IDs again.
func (r *Registry) ForgetVhost(vhost string) {
	r.contracts.forget()
	r.tallies.mu.Lock()
	defer r.tallies.mu.Unlock()
	maps.DeleteFunc(r.tallies.all, func(key contractKey, _ *Tally) bool { return key.vhost == vhost })
}
