package sidebyside

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/polylog-broker/polylog/gateway/migration/importapi"
)

// A verdict says whether a queue's clients may switch brokers. It is based on what the polls have
// read from both brokers (docs/internals/side-by-side.md#the-verdict).

// stalledTime is how long a backlog may make no progress while its queue is being forwarded.
const stalledTime = 10 * time.Second

const (
	areApart  = "the brokers are not joined; check that the importer runs, and read its log"
	misrouted = "the brokers may route different messages to it; fix the "
)

// Comparison holds the caller's findings about the objects that the caller copies itself.
type Comparison struct {
	Began       time.Time // when the oldest reading began
	Differences []Difference
	Streams     []importapi.Row // with their verdicts
	Shovels     []Shovel
	Omitted     []importapi.Omission // the vhosts that are not joined, and their queues
	Lockouts    []Lockout
	// WhyLockedOut returns why a user that no definitions list could not log in, or "". It may be nil.
	WhyLockedOut func(user string) string
	// WhyCertificateFails returns why a certificate login would fail. It is set together with
	// WhyLockedOut.
	WhyCertificateFails func(user string) string
	// Upstream lists the exchanges that pass messages to each exchange, including through a policy.
	Upstream map[string][]string
	// LimitOn names a policy of the source that limits a queue, or returns "". It may be nil.
	LimitOn func(queue string) string
	// Effective has the reason for each queue whose effective policies differ.
	Effective map[string]string
}

// Lockout is a user of the source's vhost whom Polylog would refuse.
type Lockout struct{ User, Reason string }

// Shovel is a shovel of the source that reads from a joined vhost, and publishes each message to
// the exchange that its delivery shows. A forwarded message shows another exchange, and is lost.
type Shovel struct {
	Vhost, Name string // the vhost and name of the shovel's definition
}

// Difference is a rule, such as a user or a policy, that differs between Polylog and the source.
type Difference struct {
	Object   string
	Reason   string                  // empty if the difference blocks only the queues that it concerns
	Concerns func(queue string) bool // may be nil
	Blocker  string                  // what blocks those queues, unless it is a policy
	Feeds    []End                   // the destinations to which a policy sends messages
}

// NoteComparison replaces the last comparison of a vhost. No queue may move before the first.
func (b *Bridge) NoteComparison(name string, c Comparison) {
	v := b.vhost(name)
	v.mu.Lock()
	defer v.mu.Unlock()
	v.compared = c
	v.notePolicyRoutes()
}

// These methods are called with vhost.mu held.

// doubt returns why nothing in the vhost may move, or "".
func (v *vhost) doubt() string {
	switch {
	case v.state != joined:
		return areApart
	case v.isBehind, time.Since(v.heard) > unheardTime:
		return "a broker does not respond; read the importer's log"
	case time.Since(v.compared.Began) > importapi.ReportLate:
		return "the users and policies have yet to be compared"
	}
	return v.nodes.Split()
}

// oldestReading returns when the oldest reading behind the verdicts began.
func (v *vhost) oldestReading() time.Time {
	oldest := v.listedAt
	older := func(at time.Time) {
		if !at.IsZero() && at.Before(oldest) { // without a reading, the rows must wait anyway
			oldest = at
		}
	}
	older(v.compared.Began)
	if len(v.onlyHere) > 0 {
		older(v.deserted)
	}
	for _, q := range v.queues {
		older(q.read)
	}
	for _, q := range v.relays {
		older(q.read)
	}
	return oldest
}

// blocker returns why a queue must wait, or "".
func (v *vhost) blocker(q *queue) string {
	policy := v.policyBlocker(q.name)
	switch conflict := v.conflicts[v.queueObject(q.name)]; {
	case v.outageBlocker(q) != "":
		return v.outageBlocker(q)
	case conflict != "":
		return conflict
	case v.hindered[q.name] != "":
		return misrouted + v.hindered[q.name]
	case policy != "":
		return policy
	case q.isCutOver:
		return CutoverProblem
	case q.forwardingBlocker() != "":
		return q.forwardingBlocker()
	case q.lingers() && !q.hasConsumers(): // the queue is about to be deleted, and a client may declare it on either broker
	case !q.counts[here].exists:
		return "it does not exist here"
	case !q.counts[there].exists && !q.mayHaveExpired(there): // the next use here redeclares an expired copy
		return "the source lacks it, or cannot reach its node"
	}
	return ""
}

func (q *queue) forwardingBlocker() string {
	switch from := q.flow.from; {
	case q.trouble != "":
		return "its messages are not forwarded: " + q.trouble
	case time.Since(q.read) > importapi.VerdictLife:
		return "its depth and consumers have not been checked recently"
	case q.isStalled():
		return fmt.Sprintf("%s stranded %v, and forwarding has stalled", messagesAre(q.counts[from].ready), from)
	}
	return ""
}

// judgePinned blocks the direction of migration that contradicts -here or -there.
func (v *vhost) judgePinned(q *queue, row *importapi.Row) {
	if v.IsHere(q.name) {
		row.BlockRollback("-here sends its messages to Polylog, so a consumer at the source gets few or none; restart the import without that")
	} else if v.IsThere(q.name) {
		row.BlockMigration("-there sends its messages to the source, so a consumer here gets few or none; restart the import without that")
	}
}

// warnOfRepeats warns that a backlog that returns after a rollback is appended to the log again.
func (q *queue) warnOfRepeats(row *importapi.Row) {
	if row.IsClear() && q.retains && q.counts[here].ready+q.counts[here].consumers > 0 {
		const warning = "the queue retains its records, so Kafka consumers read any backlog twice that is rolled back and migrated again; drain it first"
		row.RollbackVerdict, row.RollbackReason = row.Verdict, strings.TrimPrefix(row.Reason+"; "+warning, "; ")
	}
}

func (v *vhost) shovelRows() (rows []importapi.Row) {
	for _, s := range v.compared.Shovels {
		row := importapi.Row{Kind: "shovel", Name: s.Name, Verdict: importapi.MayMove}
		row.BlockMigration(s.Problem())
		rows = append(rows, row)
	}
	return rows
}

// blockMigrations blocks all rows while a shovel would lose messages or a client could not log in.
// The gate cannot know which exchanges and which user a service uses.
func (v *vhost) blockMigrations(rows []importapi.Row) {
	var reason string
	if len(v.compared.Shovels) > 0 {
		reason = v.compared.Shovels[0].Problem()
	}
	for _, l := range slices.Concat(v.compared.Lockouts, v.externalLockouts()) {
		if _, isActive := v.users[l.User]; isActive && reason == "" {
			reason = fmt.Sprintf("the source has clients of the user '%.255s', who could not log in at Polylog: %s", l.User, l.Reason)
		}
	}
	if reason == "" {
		return
	}
	for i := range rows {
		rows[i].BlockMigration(reason)
	}
}

func (v *vhost) externalLockouts() (all []Lockout) {
	if v.compared.WhyLockedOut == nil {
		return nil
	}
	for _, user := range slices.Sorted(maps.Keys(v.users)) {
		reason := v.compared.WhyLockedOut(user)
		if _, is := v.certified[user]; is {
			reason = cmp.Or(v.compared.WhyCertificateFails(user), reason)
		}
		if reason != "" {
			all = append(all, Lockout{user, reason})
		}
	}
	return all
}

// noteUsers remembers users for a while, because a deployment may stop its service before the gate.
func (v *vhost) noteUsers(clients []importapi.Client, now time.Time) {
	maps.DeleteFunc(v.users, func(_ string, seen time.Time) bool { return now.Sub(seen) > desertedAfter })
	maps.DeleteFunc(v.certified, func(_ string, seen time.Time) bool { return now.Sub(seen) > desertedAfter })
	for _, c := range clients {
		v.users[c.User] = now
		if c.ByCertificate {
			v.certified[c.User] = now
		}
	}
}

// Problem describes the shovel and the remedy.
func (s Shovel) Problem() string {
	return fmt.Sprintf("the source's shovel '%.255s' in vhost '%.255s' would LOSE messages that are published at Polylog; "+
		"give it a dest-exchange or a dest-queue, or migrate it first", s.Name, s.Vhost)
}

func (v *vhost) policyBlocker(queue string) string {
	for _, d := range v.compared.Differences {
		if d.Concerns != nil && d.Concerns(queue) {
			return cmp.Or(d.Blocker, "the brokers treat its messages differently; fix the "+d.Object)
		}
	}
	if policy := v.fedBy[queue]; policy != "" {
		return misrouted + policy
	}
	return v.compared.Effective[queue]
}

// notePolicyRoutes finds the queues to which a differing policy can send messages.
func (v *vhost) notePolicyRoutes() {
	var causes []cause
	for _, d := range v.compared.Differences {
		for _, end := range d.Feeds {
			causes = append(causes, cause{d.Object, end})
		}
	}
	if v.mine != nil {
		v.fedBy = queuesBehind(causes, v.mine)
	}
}

// isStalled reports whether a queue is being forwarded, but its backlog makes no progress.
func (q *queue) isStalled() bool {
	p := q.pump
	return q.flow.isOn && q.counts[q.flow.from].ready > 0 &&
		(p == nil && !q.isFetched() || p != nil && q.read.Sub(p.began) > stalledTime && q.read.Sub(p.carried) > stalledTime)
}

// stranded counts the messages on a broker that are neither consumed nor forwarded.
func (q *queue) stranded(w where) int64 {
	if q.counts[w].consumers > 0 || q.isDelay && !q.flow.isOn || q.isFetched() && q.flow.from != w || q.flow == (flow{true, w}) && q.trouble == "" && !q.isStalled() {
		return 0
	}
	return q.counts[w].ready
}

func messagesAre(n int64) string {
	if n == 1 {
		return "1 message is"
	}
	return fmt.Sprintf("%d messages are", n)
}

// judge sets a queue's verdict. A backlog without consumers does not block, because starting a
// consumer is what moves it.
func (v *vhost) judge(q *queue) (verdict, reason string) {
	isUnheld := q.isAutoDelete && (q.isSingleActive || v.holders[there] == nil)
	switch reason, mine, theirs := v.blocker(q), q.stranded(here), q.stranded(there); {
	case reason != "":
		return importapi.MustWait, reason
	case isUnheld && q.counts[there].consumers > 0 && q.counts[there].ready > 0:
		return importapi.MustWait, messagesAre(q.counts[there].ready) + " at the source, which deletes the queue with its last consumer; let it drain"
	case q.counts[here].consumers > 0 && q.counts[there].consumers == 0:
		return importapi.HasMoved, ""
	case mine > 0 && theirs > 0:
		return importapi.MayMove, fmt.Sprintf("%s stranded at the source and %d here, until a consumer starts", messagesAre(theirs), mine)
	case theirs > 0:
		return importapi.MayMove, messagesAre(theirs) + " stranded at the source, until a consumer starts"
	case mine > 0:
		return importapi.MayMove, messagesAre(mine) + " stranded here, until a consumer starts"
	case q.isDelay && !q.flow.isOn && !q.hasConsumers() && q.counts[there].ready > 0:
		return importapi.MayMove, messagesAre(q.counts[there].ready) + " waiting at the source to expire and be dead-lettered"
	case isUnheld:
		return importapi.MayMove, "a copy is deleted with its last consumer, so drain it before that one stops"
	}
	return importapi.MayMove, ""
}

// caveats lists what this source cannot do for a queue. Caveats last for the whole migration and
// affect only some uses, so waiting would not help.
func (v *vhost) caveats(q *queue) (all []string) {
	isBlind := v.lacksStatistics() && !q.hasConsumers()
	if isBlind && !v.IsHere(q.name) {
		all = append(all, "the source keeps no statistics, so a worker that polls there gets nothing from here; move it before the publishers")
	}
	if isBlind && q.expires > 0 && !q.isQuorum && q.awaitsConsumer() {
		all = append(all, "it does not expire now, because the import must ask the source for its consumers")
	}
	if q.isQuorum && q.expires > 0 && v.holders[there] == nil {
		all = append(all, "RabbitMQ 3 cannot renew it, so it can expire there with its messages while Polylog is unreachable")
	}
	if at := q.traffic.published; q.flow == (flow{true, there}) && time.Since(at) < publisherTime {
		all = append(all, "last published at the source at "+at.UTC().Format(time.RFC3339))
	}
	if q.spillsRefused {
		all = append(all, "if it is full at the source, a message can be both dead-lettered and delivered, "+
			"provided that the dead-letter queue can refuse messages or is not selected by routing key, or the source hides its policy")
	}
	return all
}

// streamsOnlyHere returns the local streams that miss the messages of the source's publishers. A
// stream is not declared at the source, because the local copy could then accept no other
// publisher.
func (v *vhost) streamsOnlyHere(views [2]*view) (names []string) {
	isBound := map[string]bool{}
	for _, b := range views[here].bindings {
		if b.DestinationType == "queue" && views[here].hasStream(b.Destination) {
			isBound[b.Destination] = true
		}
	}
	for _, t := range v.wantedRelays(views) {
		delete(isBound, t.Name)
	}
	for name, q := range views[here].queues {
		if q.Type == "stream" && views[there].classes[name] == absent && v.IsChosen(name) &&
			(isBound[name] || q.Captures || isDeclaredStream(q)) {
			names = append(names, name)
		}
	}
	return names
}

// isDeclaredStream is false for Kafka topics, which the node also lists as streams.
func isDeclaredStream(q *importapi.Queue) bool {
	return q.Type == "stream" && bytes.Contains(q.Arguments, []byte(`"x-queue-type"`))
}

// feedersOf names the first exchanges that are bound to a stream, or returns "".
func (v *view) feedersOf(stream string) string {
	var names []string
	for _, b := range v.bindings {
		if b.Source != "" && b.DestinationType == "queue" && b.Destination == stream {
			names = append(names, fmt.Sprintf("'%.60s'", b.Source))
		}
	}
	slices.Sort(names)
	names = slices.Compact(names)
	return strings.Join(names[:min(len(names), 3)], " or ")
}

// streamRows returns the report's rows for these objects. The caller holds vhost.mu.
func (v *vhost) streamRows() (rows []importapi.Row) {
	has := map[string]bool{}
	for _, row := range v.compared.Streams {
		if outage := v.outages[row.Name]; outage != "" {
			row.Withhold(outage)
		}
		if cause := v.hindered[row.Name]; cause != "" {
			row.Withhold(misrouted + cause)
		}
		if policy := v.policyBlocker(row.Name); policy != "" {
			row.Withhold(policy)
		}
		if v.mine == nil || !v.mine.hasStream(row.Name) {
			row.Withhold("it does not exist here")
		} else if feeders := v.mine.feedersOf(row.Name); row.Flow != "" && feeders != "" {
			row.Reason += "; while it is copied, this side refuses each message that " + feeders + " would route to it"
		}
		rows, has[row.Name] = append(rows, row), true
	}
	for _, name := range v.onlyHere {
		row := importapi.Row{Kind: "stream", Name: name, Verdict: importapi.HasMoved, Reason: "only Polylog has it, so its clients cannot roll back"}
		if time.Since(v.deserted) > importapi.VerdictLife {
			row.Withhold("only this side has it, so it gets NOTHING that is published at the source; move all clients here")
		}
		row.BlockRollback("only Polylog has it, so its clients cannot roll back")
		if q := v.relays[relayPrefix+name]; !has[name] && (q == nil || q.isRetired) {
			rows = append(rows, row)
		}
	}
	return rows
}

// noteExpiry records that an expired copy of a queue that is still in use was redeclared.
func (s *session) noteExpiry(q *queue, on where) {
	if q.seenEmpty[on].Before(s.began) {
		q.noteLoss(fmt.Sprintf("its copy %v has expired, and any messages in it or for it are LOST", on))
	}
}

// noteLoss records a loss, or renews its time. The time is rounded, so that a continuing loss does
// not change every report.
func (q *queue) noteLoss(what string) {
	q.lost = slices.Clone(q.lost) // a report may still refer to the list
	i := q.indexOfLoss(what)
	if i < 0 {
		i, q.lost = len(q.lost), append(q.lost, importapi.Loss{What: what})
	}
	q.lost[i].Millis = time.Now().Truncate(time.Minute).UnixMilli()
}

func (q *queue) indexOfLoss(what string) int {
	return slices.IndexFunc(q.lost, func(l importapi.Loss) bool { return l.What == what })
}

const autoDeleteLoss = "its copy on one broker was deleted while no importer ran, so its consumers may have MISSED messages"

// recall takes over the losses and the workers at the source from the previous importer's report,
// and notes the losses since that report.
func (s *session) recall(ctx context.Context) error {
	rows, err := s.reportedRows(ctx)
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, row := range rows {
		s.recallRow(row)
	}
	return err
}

// reportedRows returns the rows of the last report that the node has stored.
func (v *vhost) reportedRows(ctx context.Context) (rows []importapi.Row, err error) {
	var reports []importapi.Report
	if err := v.sides[here].get(ctx, "/api/polylog/moves", &reports); err != nil && !isRefusal(err) {
		return nil, err
	}
	for _, r := range reports {
		if r.Vhost == v.name && r.Kind == importapi.KindRabbitMQ {
			rows = append(rows, r.Rows...)
		}
	}
	return rows, nil
}

func (s *session) recallRow(row importapi.Row) {
	q := s.queues[row.Name]
	if row.Kind == "topic" {
		q = s.relays[relayPrefix+row.Name]
	}
	if q == nil {
		return
	}
	for _, loss := range row.Lost {
		if q.indexOfLoss(loss.What) < 0 {
			q.lost = append(slices.Clip(q.lost), loss)
		}
	}
	if row.IsBypassed && q.flow != (flow{true, there}) {
		q.isBypassed = true
	}
	switch {
	case !q.declared.After(s.began): // otherwise the queue vanished between sessions
	case q.isRelay() && row.Flow != "":
		q.noteLoss(relayLoss)
	case q.isAutoDelete && row.ConsumersHere+row.ConsumersThere > 0 && q.hasConsumers():
		q.noteLoss(autoDeleteLoss)
	}
}
