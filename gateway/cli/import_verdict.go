package cli

import (
	"errors"
	"fmt"
	"regexp"
	"slices"
	"time"

	"github.com/polylog-broker/polylog/gateway/migration/importapi"
	"github.com/polylog-broker/polylog/internal/printable"
)

// migrationGate is the check that `import status -may-move` performs. It fails closed: a selected
// object passes only if an importer reports a clear verdict for it.
type migrationGate struct {
	vhost      string         // empty for all
	source     string         // an address; empty for all
	only       *regexp.Regexp // may be nil
	names      []gateName
	isRollback bool
}

// gateName identifies an object within a vhost.
type gateName struct{ kind, name string }

func gateNameOf(kind, name string) gateName {
	if kind == "stream" { // streams share the namespace of queues, and the flag -queue
		kind = "queue"
	}
	return gateName{kind, name}
}

func (g *migrationGate) hasSelector() bool { return g.only != nil || len(g.names) > 0 }

func (g *migrationGate) covers(vhost string) bool { return g.vhost == "" || g.vhost == vhost }

func (g *migrationGate) selects(kind, name string) bool {
	return !g.hasSelector() || g.only != nil && g.only.MatchString(name) || slices.Contains(g.names, gateNameOf(kind, name))
}

func (g *migrationGate) namesExchange() bool {
	return slices.ContainsFunc(g.names, func(n gateName) bool { return n.kind == "exchange" })
}

// namedExchanges returns the verdicts for -exchange. Without that flag, exchanges are not checked,
// because an exchange that feeds a stream must wait until the migration has ended.
func (g *migrationGate) namedExchanges(m importapi.Report) []importapi.Row {
	return slices.DeleteFunc(slices.Clone(m.Exchanges), func(r importapi.Row) bool { return !slices.Contains(g.names, gateName{r.Kind, r.Name}) })
}

// concerns reports whether the selectors can match an object of the report's source.
func (g *migrationGate) concerns(m importapi.Report) bool {
	return g.only != nil || len(g.names) == 0 ||
		slices.ContainsFunc(g.names, func(n gateName) bool {
			return (n.kind == "queue" || n.kind == "exchange") == (m.Kind == importapi.KindRabbitMQ) ||
				n.kind == "topic" && !g.isRollback && hasBoundTopic(m, n.name) // a topic rolls back only to Kafka
		})
}

// hasBoundTopic reports whether an import from RabbitMQ feeds or excludes a topic.
func hasBoundTopic(m importapi.Report, name string) bool {
	return slices.ContainsFunc(m.Rows, func(r importapi.Row) bool { return r.Kind == "topic" && r.Name == name }) ||
		slices.ContainsFunc(m.Omitted, func(o importapi.Omission) bool { return o.Kind == "topic" && o.Name == name })
}

func readingAge(m importapi.Report) time.Duration {
	return time.Duration(m.AgeMillis+m.ReadMillis) * time.Millisecond
}

// check returns an error unless all selected objects may move or have moved. Otherwise it returns
// the age of the oldest reading that the result is based on. The caller passes the reports of all
// vhosts.
func (g *migrationGate) check(reports []importapi.Report) (age time.Duration, err error) {
	found, isCut := map[gateName]bool{}, false
	reports = slices.DeleteFunc(slices.Clone(reports), func(m importapi.Report) bool { return !g.concerns(m) })
	inVhost := g.inVhost(reports)
	for _, m := range reports {
		// A Kafka importer's report covers only its own vhost.
		if m.Kind == importapi.KindKafka && !g.covers(m.Vhost) {
			continue
		}
		hasOtherSource := slices.ContainsFunc(inVhost, func(other importapi.Report) bool { return other.Kind == m.Kind && !other.HasSourceOf(&m) })
		if err := g.checkOmissions(m, len(inVhost) > 0, hasOtherSource); err != nil {
			if hasOtherSource {
				err = fmt.Errorf("%w; that is at %s, and -source selects another source", err, word(m.Source))
			}
			return 0, err
		}
		// A running importer may still find a selected object, such as a namesake in another vhost.
		mayFindMore := hasOtherSource || g.covers(m.Vhost) && (m.Kind == importapi.KindRabbitMQ || !g.hasSelector())
		if mayFindMore && m.HasInventory && m.AgeMillis < importapi.ReportEvery.Milliseconds() && !m.IsStale() {
			age = max(age, readingAge(m))
		}
		if !g.covers(m.Vhost) {
			continue
		}
		isSelected, err := g.checkRows(m, found)
		if err != nil {
			return 0, err
		}
		if isSelected {
			age = max(age, readingAge(m))
		}
		isCut = isCut || m.MoreRows > 0
	}
	missing := slices.IndexFunc(g.names, func(n gateName) bool { return !found[n] })
	switch {
	case missing >= 0 && g.names[missing].kind == "exchange":
		return 0, fmt.Errorf("no import reports the exchange %s; check the name, and that the importer runs and it and the nodes are upgraded; "+
			"for the default exchange, use -queue", word(g.names[missing].name))
	case isCut && (missing >= 0 || len(found) == 0):
		return 0, errors.New("a report has more rows than it can hold; use no selector, or split an import from Kafka with -topics and -groups")
	case missing >= 0:
		return 0, fmt.Errorf("no import reports the %s %s; check the name, and that the importer runs and has permission to see it",
			g.names[missing].kind, word(g.names[missing].name))
	case len(found) == 0:
		return 0, errors.New("no import reports a queue, stream, topic or group to check")
	}
	return age, nil
}

// checkRows adds the report's selected rows to found, and reports whether it has any.
func (g *migrationGate) checkRows(m importapi.Report, found map[gateName]bool) (isSelected bool, err error) {
	tells := m.Kind == importapi.KindKafka || m.ReadMillis > 0
	if !tells && !g.hasSelector() {
		return false, fmt.Errorf("an import %s reports no verdicts; upgrade it and the nodes", word(m.Kind))
	}
	// The rows that must wait come first, so if the last row is clear, the truncated rows are too.
	if m.MoreRows > 0 && tells && (len(m.Rows) == 0 || !m.Rows[len(m.Rows)-1].IsClear()) {
		return false, errors.New("more queues, topics and groups must wait than a report can hold")
	}
	if m.MoreRows > 0 && g.isRollback && (g.only != nil || len(g.names) == 0) {
		return false, errors.New("a report has more rows than it can hold; select with -queue, -topic or -group")
	}
	for _, r := range slices.Concat(m.Rows, g.namedExchanges(m)) {
		if g.isRollback {
			r = r.ForRollback()
		}
		// AMQP clients see a bound topic as a stream, so -queue selects it too.
		isAsQueue := m.Kind == importapi.KindRabbitMQ && r.Kind == "topic" && g.selects("queue", r.Name)
		if isAsQueue {
			found[gateName{"queue", r.Name}] = true
		}
		switch {
		case !g.selects(r.Kind, r.Name) && !isAsQueue, r.Kind == "temporary":
		case r.Verdict == "", g.isRollback && !m.HasInventory:
			return false, fmt.Errorf("%s %s has no verdict; upgrade the import and the nodes", word(r.Kind), word(r.Name))
		case r.Kind == "conflict":
			return false, errors.New(printable.Line(r.Name + ": " + r.Trouble))
		case !r.IsClear():
			return false, fmt.Errorf("%s %s must wait: %s", word(r.Kind), word(r.Name), printable.Line(r.Reason))
		default:
			found[gateNameOf(r.Kind, r.Name)], isSelected = true, true
		}
	}
	if m.IsStale() && !g.hasSelector() { // a stale report may have no rows
		return false, fmt.Errorf("the report on %s is stale; start its importer, or run `polylog import forget`", word(m.Source))
	}
	return isSelected, nil
}

// checkOmissions checks the objects that no importer migrates. Its arguments say whether any
// importer reports on the gate's vhost, and whether one does so for another such source.
func (g *migrationGate) checkOmissions(m importapi.Report, isVhostReported, hasOtherSource bool) error {
	for _, o := range m.Omitted {
		blocks := g.selects(o.Kind, o.Name) && (g.hasSelector() || !o.IsExcluded)
		if o.Kind == "vhost" {
			if g.vhost == "" && g.namesExchange() {
				return fmt.Errorf("-exchange needs -vhost, because vhost %s is not migrated and may have such an exchange", word(o.Name))
			}
			blocks = g.vhost != "" || !g.hasSelector()
			if o.IsExcluded { // another source can have a vhost of that name, and every RabbitMQ has "/"
				blocks = g.vhost != "" && (!isVhostReported || m.MoreOmitted > 0 && g.hasSelector())
			}
		}
		if !blocks || !g.covers(o.Vhost) {
			continue
		}
		err := fmt.Errorf("%s %s must wait: %s", word(o.Kind), word(o.Name), printable.Line(o.Reason))
		if g.vhost == "" && o.Vhost != m.Vhost {
			err = fmt.Errorf("%w; to check only another vhost, use -vhost", err)
		}
		return err
	}
	isAmbiguous := g.only != nil || g.hasSelector() && (hasOtherSource || g.vhost == "" && m.Kind == importapi.KindRabbitMQ)
	if m.MoreOmitted > 0 && isAmbiguous && g.covers(m.Vhost) {
		return errors.New("more objects are excluded than a report can hold; select with -vhost and -queue, -topic or -group")
	}
	return nil
}

// dropCoveredOmissions removes the omissions that another importer of the same source migrates.
func dropCoveredOmissions(reports []importapi.Report) {
	type object struct {
		vhost string
		gateName
	}
	judgedBy, joinedBy := map[object][]*importapi.Report{}, map[string]*importapi.Report{}
	for i := range reports {
		m := &reports[i]
		if m.Kind == importapi.KindRabbitMQ && !m.IsStale() {
			joinedBy[m.Vhost] = m
		}
		for _, r := range m.Rows {
			key := object{m.Vhost, gateNameOf(r.Kind, r.Name)}
			judgedBy[key] = append(judgedBy[key], m)
		}
	}
	for i := range reports {
		m := &reports[i]
		m.Omitted = slices.DeleteFunc(m.Omitted, func(o importapi.Omission) bool {
			if other := joinedBy[o.Vhost]; other != nil && other != m && other.HasSourceOf(m) && (other.HasInventory || o.Kind == "vhost") {
				return true // the vhost's own report has better information about its queues
			}
			// A stale row blocks too, and its reason is more useful than that of an exclusion.
			return slices.ContainsFunc(judgedBy[object{o.Vhost, gateNameOf(o.Kind, o.Name)}], func(other *importapi.Report) bool {
				return other != m && other.HasSourceOf(m) && (!other.IsStale() || o.IsExcluded)
			})
		})
	}
}

// omissionsShown limits the table's rows, because a selection can exclude thousands of objects.
const omissionsShown = 50

// withoutQueuesOfOmittedVhosts drops the rows that would only repeat the row of their vhost.
func withoutQueuesOfOmittedVhosts(all []importapi.Omission) []importapi.Omission {
	isOmitted := map[string]bool{}
	for _, o := range all {
		if o.Kind == "vhost" {
			isOmitted[o.Vhost] = true
		}
	}
	return slices.DeleteFunc(slices.Clone(all), func(o importapi.Omission) bool { return o.Kind == "queue" && isOmitted[o.Vhost] })
}

// verdictRows returns nothing for a report without verdicts.
func verdictRows(m importapi.Report, isRollback bool) (rows [][]any) {
	for _, r := range m.Rows {
		if isRollback {
			r = r.ForRollback()
		}
		verdict := r.Verdict
		if r.Reason != "" {
			verdict += ": " + r.Reason
		}
		if verdict != "" && r.Kind != "conflict" {
			rows = append(rows, []any{word(r.Kind), word(r.Name), printable.Line(verdict)})
		}
	}
	omitted := withoutQueuesOfOmittedVhosts(m.Omitted)
	for _, o := range omitted[:min(len(omitted), omissionsShown)] {
		verdict := importapi.MustWait
		if o.IsExcluded {
			verdict = "excluded"
		}
		rows = append(rows, []any{word(o.Kind), word(o.Name), printable.Line(verdict + ": " + o.Reason)})
	}
	if more := max(len(omitted)-omissionsShown, 0) + m.MoreOmitted; more > 0 {
		rows = append(rows, []any{"and " + counted(more, "more object") + " outside the migration; see -json"})
	}
	if len(rows) == 0 {
		return nil
	}
	return append([][]any{{""}, {"KIND", "NAME", "VERDICT"}}, rows...)
}
