package server

import (
	"cmp"
	"context"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/polylog-broker/polylog/gateway/problem"
	"github.com/polylog-broker/polylog/viewlayer/policy"
	"github.com/polylog-broker/polylog/viewlayer/queue"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// Finding some problems requires a scan of all topics or connections, called a survey. A periodic
// task runs it, so that requests for the overview or the metrics stay cheap.

// surveyRest is the minimum pause after a survey, as a multiple of the survey's duration.
const surveyRest = 200

// survey scans for problems, and returns the delay before the next scan.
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
		l.node = "" // topics belong to the whole cluster
		g.surveyTopics(ctx, l)
		g.findBrokenPairings(l)
		g.findUndelivered(l)
		g.findParkedShares(l)
		g.findOverriddenSettings(l)
		g.findFullQuotas(l)
		g.findOldRights(l)
	}
	found := l.abridged()
	g.surveyed.Store(&found)
	return max(surveyRest*g.surveyCost.After(time.Since(began)), problemStep), nil
}

// findGroupless reports the queues that a Kafka consumer on this node reads without a group. Those
// queues do not keep records for that consumer.
func (g *Gateway) findGroupless(l *problemList) {
	for _, t := range g.views.groups.GrouplessTopics() {
		if names := g.views.groups.Groupless(t); len(names) > 0 {
			l.report("groupless", problem.Facts{Vhost: t.Namespace, Name: t.Name, Detail: strconv.Quote(names[0])})
		}
	}
}

func (g *Gateway) findUndelivered(l *problemList) {
	for _, t := range g.views.queues.Undelivered() {
		if n, _ := g.store.Live(t.Shards[0]); n > 0 { // a deleted queue has none
			l.report("undelivered", problem.Facts{Vhost: t.Namespace, Name: t.Name, Count: n})
		}
	}
}

// findParkedShares reports the share groups whose dead-letter topics reject their records.
func (g *Gateway) findParkedShares(l *problemList) {
	g.views.queues.EachParkedShare(func(t *topic.Topic, group string, f queue.ShareFailures) {
		l.report("share-parked", problem.Facts{Vhost: t.Namespace, Name: t.Name, Count: f.Parked, Detail: fmt.Sprintf("%.128q: %s", group, f.Blocker)})
	})
}

// findOverriddenSettings reports the share groups that have settings which their queue overrides.
func (g *Gateway) findOverriddenSettings(l *problemList) {
	groups := g.views.groups
	for _, vhost := range g.views.logins.Table().Vhosts() {
		names, _ := groups.WithSettings(vhost.Name) // every request that lists them reports the error
		for _, name := range names {
			if settings := groups.Overridden(vhost.Name, name); settings != nil {
				effect := " (ignored)"
				if groups.ShareTerms(vhost.Name, name).Conflict != nil {
					effect = " (its members get no messages)"
				}
				l.report("share-settings", problem.Facts{Vhost: vhost.Name, Name: name, Detail: strings.Join(settings, ", ") + effect})
			}
		}
	}
}

func (g *Gateway) surveyTopics(ctx context.Context, l *problemList) {
	all, _ := g.views.topics.All() // every request that lists topics reports the error
	g.warnOfPriorities(all)
	hasLogins := g.views.logins.Table().HasLogins()
	g.findSpaceHolders(ctx, l, all)
	skipped := map[*policy.Policy]problem.Facts{}
	for _, t := range all {
		if t.Internal || ctx.Err() != nil {
			continue
		}
		about := problem.Facts{Vhost: t.Namespace, Name: t.Name}
		if queue.IgnoresSchemaArgument(t) {
			l.report("schema-ignored", about)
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
		for _, about.Detail = range g.views.queues.MoveProblems(t) {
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

// missingPin returns the schema version that a topic's unframed bodies must match, if the registry
// lacks that version.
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

// whyNoDiversion explains why a topic's invalid messages cannot be diverted to their target topic,
// or returns "".
func (g *Gateway) whyNoDiversion(t *topic.Topic) string {
	rule := t.SchemaRule()
	if rule == nil || rule.Counts {
		return ""
	}
	target, err := g.views.topics.Find(t.Namespace, rule.Aside)
	if err != nil || rule.WhyNoDiversion(target) == "" { // the first invalid message creates a missing target
		return ""
	}
	return fmt.Sprintf("its target %q %s", rule.Aside, rule.WhyNoDiversion(target))
}
