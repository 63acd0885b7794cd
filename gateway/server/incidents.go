package server

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/polylog-broker/polylog/gateway/config"
	"github.com/polylog-broker/polylog/gateway/problem"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// An incident is a one-time event. It is listed as a problem for a while, so that an alert fires
// and an operator can find it.

const (
	incidentLife = 15 * time.Minute
	// clockJump is the smallest clock change that counts as an incident. NTP makes smaller
	// adjustments.
	clockJump = time.Minute
)

// recentIncidents are this node's incidents that are younger than incidentLife.
type recentIncidents struct {
	mu     sync.Mutex
	byKind map[topic.IncidentKind]map[incidentName]recentIncident
	lost   int64 // see appendLost

	// These fields hold the time of the last collection: on the monotonic clock, and as the broker's
	// time in Unix ns.
	collected time.Time
	wall      int64
}

type incidentName struct{ vhost, name string }

type recentIncident struct {
	problem.Facts
	last  time.Time
	since int64 // the start of the counted period, in Unix ms
}

func (g *Gateway) collectIncidents(context.Context) (time.Duration, error) {
	taken := slices.DeleteFunc(g.views.topics.TakeIncidents(), g.views.isHarmlessUnbinding)
	if !g.views.logins.Table().HasLogins() {
		taken = slices.DeleteFunc(taken, func(in topic.Incident) bool { return in.Kind == topic.IncidentDeviceMessages })
	}
	if g.plan.queues.Undelivered.Time > 0 { // otherwise the operator has chosen to drop undelivered messages
		taken = g.incidents.appendLost(taken, g.views.topics.Ends())
	}
	g.incidents.collect(taken, time.Now(), g.now())
	g.logNewProblems()
	g.incidents.dropResolved(g.views.isResolved)
	return problemStep, nil
}

// appendLost appends an incident for the messages that were lost since the last call.
func (r *recentIncidents) appendLost(taken []topic.Incident, ends []topic.EndCount) []topic.Incident {
	var total int64
	for _, e := range ends {
		if e.Outcome == topic.Lost {
			total += e.Messages
		}
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if total > r.lost {
		taken, r.lost = append(taken, topic.Incident{Kind: "lost", Count: total - r.lost}), total
	}
	return taken
}

// collect adds new incidents and forgets old ones. Their age is measured by now, which does not
// jump. brokerTime is the time by which messages expire.
func (r *recentIncidents) collect(taken []topic.Incident, now, brokerTime time.Time) {
	r.mu.Lock()
	defer r.mu.Unlock()
	jump := time.Duration(brokerTime.UnixNano()-r.wall) - now.Sub(r.collected)
	if !r.collected.IsZero() && jump.Abs() >= clockJump {
		taken = append(taken, topic.Incident{Kind: "clock", Detail: describeJump(jump)})
	}
	since := cmp.Or(r.wall, brokerTime.UnixNano()) / int64(time.Millisecond)
	r.collected, r.wall = now, brokerTime.UnixNano()
	for _, ofKind := range r.byKind {
		maps.DeleteFunc(ofKind, func(_ incidentName, in recentIncident) bool { return now.Sub(in.last) >= incidentLife })
	}
	for _, in := range taken {
		r.add(in, now, since)
	}
}

func describeJump(jump time.Duration) string {
	by := config.FormatDuration(jump.Abs().Round(time.Second))
	if jump < 0 {
		return "back by " + by
	}
	return "ahead by " + by
}

func (r *recentIncidents) add(in topic.Incident, now time.Time, since int64) {
	if r.byKind == nil {
		r.byKind = map[topic.IncidentKind]map[incidentName]recentIncident{}
	}
	if r.byKind[in.Kind] == nil {
		r.byKind[in.Kind] = map[incidentName]recentIncident{}
	}
	ofKind, name := r.byKind[in.Kind], incidentName{in.Namespace, in.Name}
	if earlier, known := ofKind[name]; known || len(ofKind) < topic.IncidentsMax {
		facts := problem.Facts{Vhost: in.Namespace, Name: in.Name, Detail: in.Detail, Count: earlier.Count + in.Count}
		ofKind[name] = recentIncident{facts, now, cmp.Or(earlier.since, since)}
	}
}

// dropResolved removes the incidents whose cause is gone. It checks them without the lock, because
// the checks take the locks of the views.
func (r *recentIncidents) dropResolved(isResolved func(kind topic.IncidentKind, vhost, name string) bool) {
	r.mu.Lock()
	names := map[topic.IncidentKind][]incidentName{}
	for kind, ofKind := range r.byKind {
		names[kind] = slices.Collect(maps.Keys(ofKind))
	}
	r.mu.Unlock()
	for kind, ofKind := range names {
		for _, name := range ofKind {
			if isResolved(kind, name.vhost, name.name) {
				r.mu.Lock()
				delete(r.byKind[kind], name)
				r.mu.Unlock()
			}
		}
	}
}

func (r *recentIncidents) forget(vhost string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, ofKind := range r.byKind {
		maps.DeleteFunc(ofKind, func(name incidentName, _ recentIncident) bool { return name.vhost == vhost })
	}
}

func (r *recentIncidents) report(l *problemList) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for kind, ofKind := range r.byKind {
		for _, in := range ofKind {
			k, before := problem.Find(string(kind)), len(l.all)
			l.add(k.Name, false, k.Say(in.Facts), k.Step)
			if len(l.all) > before && in.Count > 0 {
				l.all[before].CountedSince = in.since
			}
		}
	}
}
