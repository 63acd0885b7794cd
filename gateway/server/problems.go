package server

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"go.uber.org/zap"

	"github.com/polylog-broker/polylog/gateway/config"
	"github.com/polylog-broker/polylog/gateway/management/stats"
	"github.com/polylog-broker/polylog/gateway/problem"
)

// Problems have three sources: checks that run when the list is requested, a scan of all topics
// (survey.go), and recorded incidents (incidents.go). Package problem defines their kinds.

const (
	// expiryWarningDays is how many days before its expiry a certificate is reported.
	expiryWarningDays = 14
	problemStep       = 5 * time.Second
	// shownOfAKind limits how many problems of one kind are listed individually.
	shownOfAKind = 5
)

type problemList struct {
	node     string
	accepted []string // kinds that are suppressed
	all      []stats.Problem
}

func (g *Gateway) newProblemList() *problemList {
	return &problemList{node: g.opts.Config.Node, accepted: g.opts.Config.Problems.Accept}
}

// report adds a warning with the standard text for its kind.
func (l *problemList) report(kind string, facts problem.Facts) {
	k := problem.Find(kind)
	l.add(kind, false, k.Say(facts), k.Step)
}

func (l *problemList) add(kind string, isError bool, sentence, nextStep string) {
	nextStep = withAnonymousKeys(nextStep)
	if slices.Contains(l.accepted, kind) {
		return
	}
	if problem.Find(kind).Acceptable {
		nextStep += " To silence this, add " + kind + " to problems.accept."
	}
	p := stats.Problem{Kind: kind, Severity: stats.SeverityWarning, Node: l.node, Problem: sentence, NextStep: nextStep}
	if isError {
		p.Severity = stats.SeverityError
	}
	l.all = append(l.all, p)
}

// abridged returns the first few problems of each kind. The last one notes any omissions.
func (l *problemList) abridged() (shown []stats.Problem) {
	slices.SortFunc(l.all, func(a, b stats.Problem) int {
		return cmp.Or(cmp.Compare(a.Kind, b.Kind), cmp.Compare(a.Problem, b.Problem))
	})
	seen := map[string]int{}
	for _, p := range l.all {
		if seen[p.Kind]++; seen[p.Kind] <= shownOfAKind {
			shown = append(shown, p)
		} else if seen[p.Kind] == shownOfAKind+1 {
			shown[len(shown)-1].Problem += " More problems of this kind are not shown."
		}
	}
	return shown
}

// persistingProblems returns the problems that come from settings, periodic scans and incidents.
func (g *Gateway) persistingProblems() []stats.Problem {
	l := g.newProblemList()
	findWeakSettings(l, g.opts.Config)
	g.findOpenKafka(l)
	g.findOldImageProblems(l)
	g.incidents.report(l)
	g.findLoops(l)
	g.findOverdueErasure(l)
	l.node = ""
	g.findImportProblems(l)
	g.findStuckLinks(l)
	if g.node != nil {
		findMixedReleases(l, g.node.Members())
	}
	if surveyed := g.surveyed.Load(); surveyed != nil {
		return append(l.abridged(), *surveyed...)
	}
	return l.abridged()
}

// loggedProblems holds the kinds that were active at the last call of logNewProblems.
type loggedProblems struct {
	mu    sync.Mutex
	kinds map[string]bool
}

// logNewProblems logs each kind of persistent problem that has appeared since the last call.
func (g *Gateway) logNewProblems() {
	g.logged.mu.Lock()
	defer g.logged.mu.Unlock()
	kinds := map[string]bool{}
	for _, p := range g.persistingProblems() {
		if kinds[p.Kind] = true; !g.logged.kinds[p.Kind] && !problem.Find(p.Kind).IsLogged {
			g.log.Warn(p.Problem, zap.String("problem", p.Kind), zap.String("next_step", p.NextStep))
		}
	}
	g.logged.kinds = kinds
}

func (g *Gateway) problems() []stats.Problem {
	l := g.newProblemList()
	l.all = g.persistingProblems()
	g.findLogProblems(l)
	g.findMemoryProblems(l)
	g.findStuckWorkers(l)
	g.findListenerProblems(l)
	g.findIssuerProblems(l)
	g.findBackendProblems(l)
	g.findStaleRevocations(l)
	g.findBucketProblems(l)
	if g.node == nil {
		return l.all
	}
	if err := g.store.Available(); err != nil {
		step, page, at := problem.Find("majority").Step, "", len(l.all)
		if mismatch := g.opts.peer.Mismatch(); mismatch != "" { // the usual page is about a recovery
			step, page = "Correct the settings: "+mismatch+".", "docs/operate/tls.md#encrypt-traffic-between-nodes"
		}
		l.add("majority", true, fmt.Sprintf("This node rejects writes: %v.", err), step)
		if len(l.all) > at {
			l.all[at].Manual = page
		}
	}
	l.node = ""
	for _, warning := range g.node.SetupWarnings() {
		l.add("cluster", false, warning+".", problem.Find("cluster").Step)
	}
	return l.all
}

func (g *Gateway) findLogProblems(l *problemList) {
	const makeSpace = "Check disk usage with 'polylog disk'. Let consumers catch up, purge or delete unneeded data, lower retention, or enlarge the disk."
	stats := g.store.Stats()
	switch capacity := stats.FreeSpace; {
	case capacity.Alarm || stats.DiskFull && g.node == nil:
		l.add("disk", true, fmt.Sprintf("The disk is full (%s free), so publishers are blocked.", roughSize(capacity.Free))+g.largestDiskUser(), makeSpace)
	case capacity.Free < 2*capacity.Min:
		l.add("disk", false, fmt.Sprintf("The disk has %s free. Publishers will be blocked below %s.", roughSize(capacity.Free), roughSize(capacity.Min))+g.largestDiskUser(), makeSpace)
	case capacity.Free > 0 && capacity.Free < stats.SegmentBytes/10: // a single node has no disk alarm by default
		l.add("disk", false, fmt.Sprintf("The disk has only %s free. Publishers will be blocked when it is full.", roughSize(capacity.Free))+g.largestDiskUser(), makeSpace)
	}
	if err := g.hungDisk(); err != nil {
		l.add("log", true, fmt.Sprintf("Writes are stalled: %v.", err), "Check the disk. The broker resumes automatically when the disk responds.")
	}
	if err := g.store.Failure(); err != nil {
		l.add("log", true, fmt.Sprintf("The log no longer accepts writes: %v.", err), "Check the disk, and restart the broker.")
	}
	if err := g.store.Damage(); err != nil {
		step := "Stop the broker, copy its data directory, and run 'polylog check -repair', which drops the damaged messages. Check the disk."
		if g.node != nil {
			step = "Keep the other nodes running, because this node recovers its data from them. Check its disk."
		}
		l.add("damage", true, fmt.Sprintf("The log is damaged: %v.", err), step)
	}
}

func (g *Gateway) findMemoryProblems(l *problemList) {
	m := g.store.Memory().Stats()
	if m.Waiting > 0 {
		l.add("memory", false, fmt.Sprintf("%d requests or deliveries are waiting for memory.", m.Waiting),
			"If this persists, look for clients that have stopped reading or send very large messages, or raise limits.memory.")
	}
	if m.StateLimit > 0 && m.State > m.StateLimit/8*7 {
		l.add("memory", m.State >= m.StateLimit,
			fmt.Sprintf("Queues, subscriptions and connections use %s of memory. New ones are rejected at %s.", roughSize(m.State), roughSize(m.StateLimit))+g.largestMemoryUser(),
			"Delete unused queues, topics and sessions, or raise limits.memory.")
	}
}

func (g *Gateway) findListenerProblems(l *problemList) {
	isNearlyFull := func(r *slots) bool { return r.used.Load() > r.max/10*9 }
	if isNearlyFull(g.all) {
		l.add("connections", false, fmt.Sprintf("%d of %d connections are in use.", g.all.used.Load(), g.all.max)+g.largestConnectionUser(),
			"Look for a client that leaks connections, or raise limits.connections and the limit on open files.")
	}
	for _, ln := range g.listeners {
		if isNearlyFull(&ln.own) && ln.own.max < g.all.max {
			l.add("connections", false, fmt.Sprintf("%d of %d connections of the listener %s are in use.", ln.own.used.Load(), ln.own.max, ln.name)+g.largestConnectionUser(),
				"Look for a client that leaks connections, or raise "+ln.plan.protocol+".connections.")
		}
	}
	expiries := g.tlsMetrics().ExpiryDays
	for _, setting := range slices.Sorted(maps.Keys(expiries)) {
		const renew = "Replace the certificate file. The broker reloads it without a restart."
		if days := expiries[setting]; days <= 0 {
			l.add("certificate", true, fmt.Sprintf("A certificate in %s has expired.", setting), renew)
		} else if days < expiryWarningDays {
			l.add("certificate", false, fmt.Sprintf("A certificate in %s expires in %.1f days.", setting, days), renew)
		}
	}
}

// roughSize rounds down to whole MiB.
func roughSize(bytes int64) string { return config.FormatSize(bytes >> 20 << 20) }
