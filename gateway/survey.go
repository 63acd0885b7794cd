package gateway

import (
	"cmp"
	"context"
	"fmt"
	"strconv"
	"time"

	"github.com/polylog-broker/polylog/gateway/internal/problem"
	"github.com/polylog-broker/polylog/logstore/revision"
	"github.com/polylog-broker/polylog/viewlayer/policy"
	"github.com/polylog-broker/polylog/viewlayer/queue"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// Some problems are found only by a walk through all topics or connections. A loop does that, so
// that a request for the overview or the metrics does not.

// surveyRest is how many times as long as a survey the pause after it is, at least.
const surveyRest = 200

// survey is the round of that loop.
func (g *Gateway) survey(ctx context.Context) (time.Duration, error) {
	g.surveying.Lock()
	defer g.surveying.Unlock()
	began, l := time.Now(), g.newProblemList()
	g.findOldPasswords(l)
	g.findLocalLogins(l)
	g.findForwardedGuest(l)
	g.findGroupless(l)
	g.findUnpairedPublishers(l)
	if g.leads() {
		l.node = "" // topics are the cluster's
		g.surveyTopics(ctx, l)
		g.findBrokenPairings(l)
		g.findUndelivered(l)
		g.findParkedShares(l)
		g.findFullQuotas(l)
		g.findOldRights(l)
	}
	found := l.abridged()
	g.surveyed.Store(&found)
	return max(surveyRest*g.surveyCost.After(time.Since(began)), problemStep), nil
}

// findGroupless finds the queues that do not wait for one of this node's Kafka consumers.
func (g *Gateway) findGroupless(l *problemList) {
	for _, t := range g.views.groups.GrouplessTopics() {
		if names := g.views.groups.Groupless(t); len(names) > 0 {
			l.report("groupless", problem.Facts{Vhost: t.Namespace, Name: t.Name, Detail: strconv.Quote(names[0])})
		}
	}
}

// findUndelivered finds the vhosts that keep undelivered messages.
func (g *Gateway) findUndelivered(l *problemList) {
	for _, t := range g.views.queues.Undelivered() {
		if n, _ := g.store.Live(t.Shards[0]); n > 0 { // a deleted queue has none
			l.report("undelivered", problem.Facts{Vhost: t.Namespace, Name: t.Name, Count: n})
		}
	}
}

// findParkedShares finds the share groups whose dead-letter topics do not take their records.
func (g *Gateway) findParkedShares(l *problemList) {
	g.views.queues.EachParkedShare(func(t *topic.Topic, group string, f queue.ShareFailures) {
		l.report("share-parked", problem.Facts{Vhost: t.Namespace, Name: t.Name, Count: f.Parked, Detail: fmt.Sprintf("%.128q: %s", group, f.Obstacle)})
	})
}

func (g *Gateway) surveyTopics(ctx context.Context, l *problemList) {
	all, _ := g.views.topics.All() // every request that lists topics reports the error
	g.warnOfPriorities(all)
	hasLogins := g.hasLogins()
	skipped := map[*policy.Policy]problem.Facts{}
	for _, t := range all {
		if t.Internal || ctx.Err() != nil {
			continue
		}
		about := problem.Facts{Vhost: t.Namespace, Name: t.Name}
		if queue.IgnoresSchemaArgument(t) {
			l.report("schema-ignored", about)
		}
		if t.Captures() && !g.store.AllHaveRevision(revision.Captures) {
			l.report("capture-incomplete", about)
		}
		if hasLogins && t.IsSharedWithDevices() {
			l.report("device-topic", about)
		}
		if about.Detail = g.whyNoDiversion(t); about.Detail != "" {
			l.report("schema-target", about)
		}
		if about.Detail = g.missingPin(t); about.Detail != "" {
			l.report("schema-version", about)
		}
		if rule, exists := g.views.schemas.In(t.Namespace).UnappliedRule(t.SchemaRule()); exists {
			about.Detail = strconv.Quote(rule)
			l.report("schema-rules", about)
		}
		if about.Count = g.views.queues.ParkedLetters(t); about.Count > 0 {
			l.report("parked", about)
		}
		for _, about.Detail = range g.views.queues.MoveProblems(ctx, t, g.plan.topics) {
			l.report("moved-queue", about)
		}
		for _, s := range g.views.queues.SkippedPolicies(t) {
			earlier := skipped[s.Policy]
			example := cmp.Or(earlier.Detail, fmt.Sprintf("%q, whose type lacks the key %s", t.Name, s.Key))
			skipped[s.Policy] = problem.Facts{Vhost: t.Namespace, Name: s.Policy.Name, Detail: example, Count: earlier.Count + 1}
		}
	}
	for _, facts := range skipped {
		l.report("policy-skipped", facts)
	}
}

// missingPin names the version that a topic's bare bodies must fit, if the registry lacks it.
func (g *Gateway) missingPin(t *topic.Topic) string {
	rule := t.SchemaRule()
	if rule == nil || rule.Version == 0 {
		return ""
	}
	if _, err := g.views.schemas.In(t.Namespace).Version(rule.Subject, rule.Version, false); err == nil {
		return ""
	}
	return fmt.Sprintf("version %d of the subject %q", rule.Version, rule.Subject)
}

// whyNoDiversion says why the target of a topic's misfits cannot take them, or returns "".
func (g *Gateway) whyNoDiversion(t *topic.Topic) string {
	rule := t.SchemaRule()
	if rule == nil || rule.Counts {
		return ""
	}
	target, err := g.views.topics.Find(t.Namespace, rule.Aside)
	if err != nil || target.WhyNoMisfits() == "" { // the first misfit creates a missing target
		return ""
	}
	return fmt.Sprintf("its target %q %s", rule.Aside, target.WhyNoMisfits())
}
