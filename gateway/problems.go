package gateway

import (
	"fmt"
	"maps"
	"slices"

	"github.com/polylog-broker/polylog/gateway/config"
	"github.com/polylog-broker/polylog/gateway/internal/stats"
	"github.com/polylog-broker/polylog/protocols/stream"
)

// expiryWarningDays is how long before its end a certificate is a problem.
const expiryWarningDays = 14

// problemList gathers the problems of one node.
type problemList struct {
	node string
	all  []stats.Problem
}

func (l *problemList) add(kind string, isError bool, problem, nextStep string) {
	p := stats.Problem{Kind: kind, Severity: stats.SeverityWarning, Node: l.node, Problem: problem, NextStep: nextStep}
	if isError {
		p.Severity = stats.SeverityError
	}
	l.all = append(l.all, p)
}

// problems returns what is wrong with this node now.
func (g *Gateway) problems() []stats.Problem {
	l := &problemList{node: g.opts.Config.Node}
	g.findLogProblems(l)
	g.findMemoryProblems(l)
	g.findListenerProblems(l)
	g.findBucketProblems(l)
	if g.node == nil {
		return l.all
	}
	if err := g.store.Available(); err != nil {
		l.add("majority", true, fmt.Sprintf("This node takes no writes: %v.", err),
			"Start the stopped nodes or mend the network, until most nodes reach each other. 'polylog cluster status' names those that are missing.")
	}
	l.node = ""
	for _, warning := range g.node.SetupWarnings() {
		l.add("cluster", false, warning+".", "Put it right on one node at a time, and check with 'polylog cluster status'.")
	}
	return l.all
}

func (g *Gateway) findLogProblems(l *problemList) {
	const makeRoom = "Let consumers catch up, purge or delete what is not needed, lower retention, or enlarge the disk."
	stats := g.store.Stats()
	switch room := stats.Room; {
	case room.Alarm || stats.DiskFull && g.node == nil:
		l.add("disk", true, fmt.Sprintf("The disk is full (%s free), so publishers are blocked.", roughSize(room.Free)), makeRoom)
	case room.Free < 2*room.Min:
		l.add("disk", false, fmt.Sprintf("The disk has %s free. Publishers will be blocked below %s.", roughSize(room.Free), roughSize(room.Min)), makeRoom)
	case room.Free > 0 && room.Free < stats.SegmentBytes/10: // a single node has no disk alarm by default
		l.add("disk", false, fmt.Sprintf("The disk has only %s free. Publishers will be blocked when it is full.", roughSize(room.Free)), makeRoom)
	}
	if err := g.hungDisk(); err != nil {
		l.add("log", true, fmt.Sprintf("Nothing is stored: %v.", err), "Check the disk. The broker goes on by itself when it answers.")
	}
	if err := g.store.Failure(); err != nil {
		l.add("log", true, fmt.Sprintf("The log takes no more writes: %v.", err), "Check the disk, and start the broker again.")
	}
	if err := g.store.Damage(); err != nil {
		step := "Stop the broker and run 'polylog check -repair', or restore a backup. Check the disk."
		if g.node != nil {
			step = "Keep the other nodes running, because this one heals from them. Check its disk."
		}
		l.add("damage", true, fmt.Sprintf("The log is damaged: %v.", err), step)
	}
}

func (g *Gateway) findMemoryProblems(l *problemList) {
	m := g.store.Memory().Figures()
	if m.Waiting > 0 {
		l.add("memory", false, fmt.Sprintf("%d requests or deliveries wait for memory.", m.Waiting),
			"If this lasts, look for clients that do not read or that send very large messages, or raise limits.memory.")
	}
	if m.StateLimit > 0 && m.State > m.StateLimit/8*7 {
		l.add("memory", m.State >= m.StateLimit,
			fmt.Sprintf("Queues, subscriptions and connections take %s of memory. New ones are refused at %s.", roughSize(m.State), roughSize(m.StateLimit)),
			"Delete unused queues, topics and sessions, or raise limits.memory.")
	}
}

func (g *Gateway) findListenerProblems(l *problemList) {
	isNearlyFull := func(r *room) bool { return r.used.Load() > r.max/10*9 }
	if isNearlyFull(g.all) {
		l.add("connections", false, fmt.Sprintf("%d of %d connections are in use.", g.all.used.Load(), g.all.max),
			"Look for a client that leaks connections, or raise limits.connections and the limit on open files.")
	}
	for _, ln := range g.listeners {
		if isNearlyFull(&ln.own) && ln.own.max < g.all.max {
			l.add("connections", false, fmt.Sprintf("%d of %d connections of the listener %s are in use.", ln.own.used.Load(), ln.own.max, ln.name),
				"Look for a client that leaks connections, or raise "+ln.plan.protocol+".connections.")
		}
		if ln.plan.protocol == "kafka" && !stream.IsLocal(ln.ln.Addr(), nil) && g.isKafkaOpen(ln.plan.tls) {
			l.add("kafka-open", false, fmt.Sprintf("Kafka clients need no login at %v. By default, anyone who reaches it can read and write the vhost /.", ln.ln.Addr()),
				"Give the Kafka clients a user, and set kafka.anonymous to local or none.")
		}
	}
	expiries := g.tlsMetrics().ExpiryDays
	for _, setting := range slices.Sorted(maps.Keys(expiries)) {
		const renew = "Replace the file. The broker reads it again without a restart."
		if days := expiries[setting]; days <= 0 {
			l.add("certificate", true, fmt.Sprintf("A certificate in %s has expired.", setting), renew)
		} else if days < expiryWarningDays {
			l.add("certificate", false, fmt.Sprintf("A certificate in %s expires in %.1f days.", setting, days), renew)
		}
	}
}

// roughSize rounds down to whole MiB.
func roughSize(bytes int64) string { return config.FormatSize(bytes >> 20 << 20) }
