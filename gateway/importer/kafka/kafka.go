// Package kafka imports topics, committed offsets and ACLs from a running Kafka cluster
// (docs/migrate/from-kafka.md). It forwards batches unchanged, so records keep their offsets.
//
// Start with Kafka.Run. survey.go discovers topics, records.go copies records, and groups.go copies
// committed offsets. back*.go and tail.go copy finished topics back to Kafka for rollback.
package kafka

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl"

	"github.com/polylog-broker/polylog/gateway/importer"
	"github.com/polylog-broker/polylog/gateway/importer/importmetrics"
	"github.com/polylog-broker/polylog/gateway/migration/importapi"
	"github.com/polylog-broker/polylog/internal/errtype"
	"github.com/polylog-broker/polylog/internal/tick"
)

// Kafka copies topics, groups' offsets and ACLs. It joins no group, and without Back it only reads
// from the source.
type Kafka struct {
	*importer.Job
	Brokers        []string
	TLS            *tls.Config    // may be nil
	SASL           sasl.Mechanism // may be nil
	User           string         // the SASL user
	Vhost          string
	Topics, Groups importer.Pattern
	ACLs           bool
	Back           bool // with Follow, also copy finished topics and group offsets back to Kafka (back.go)
	ClientsLogIn   bool // the operator will give anonymous clients credentials when they migrate

	client *kgo.Client
	admin  *kadm.Client
	topics map[string]*kafkaTopic // keyed by Kafka's topic name
	groups map[string]*kafkaGroup

	states      map[string]importapi.State // the states of all imported topics, keyed by Kafka's topic name
	atSource    map[string]bool            // the names of all topics at the source, whether selected or not
	shareGroups []string                   // the share groups that have members at the source
	histories   histories
	inventory   inventory
	acls        aclState
	followed    map[string]bool // the topics that a running import has reported
	readAt      time.Time       // when the last successful round began

	backClient *kgo.Client // a separate client, so that its fetches do not wait behind those of client
	groupsHere map[string]*groupHere
	reported   kafkaReport
	stats      atomic.Pointer[kafkaStats] // nil before the first round
	// searchesAll is set in the rounds that also translate the offsets of groups with members.
	searchesAll       bool
	searched, retried time.Time // see searchTime and secondChanceTime

	vhostBlocker string // why clients would miss the vhost, or ""
	loginBlocker string // why Polylog would refuse the clients, or ""

	roundsSinceGrant int // rounds since the last new permission, or since the start; see shortRounds

	resting map[string]rest // backoff state by topic, until a round with that topic succeeds

	cluster       string // the source's cluster id
	isSourceKnown bool   // checkForPolylog has got its response

	defaultRetention *string // see addDefaultRetention; nil until the source has answered
}

// Run performs the import. It may return both a summary and an error.
func (k *Kafka) Run(ctx context.Context) (_ importer.Summary, err error) {
	if err := k.makeClients(); err != nil {
		return nil, err
	}
	defer k.client.Close()
	defer k.backClient.Close()
	stopServing, err := k.ServeMetrics(importmetrics.Handler(k.fillMetrics, k.isReady))
	if err != nil {
		return nil, err
	}
	defer stopServing()
	if k.Follow && !k.DryRun {
		err = k.Persist(ctx, func() error { return k.reachBoth(ctx) })
	} else {
		err = k.reachBoth(ctx)
	}
	if err != nil {
		return nil, err
	}
	k.resting, k.retried = map[string]rest{}, time.Now()
	defer k.leaveResting()
	k.recallGroups(k.readReports(ctx))
	// All topics are checked before the first is created, so that a dry run finds each conflict.
	if err := k.withOthers(ctx, func() error { return k.survey(ctx, true) }); err != nil {
		return nil, err
	}
	if len(k.topics)+len(k.resting)+len(k.Left()) == 0 {
		const none = "the source has no topic that matches, and that its user may describe"
		if !k.Follow {
			return nil, errors.New(none)
		}
		k.Warn(none)
	}
	if err := k.nameGone(ctx); err != nil {
		return nil, err
	}
	if err := k.Persist(ctx, func() error { return k.nameGoneGroups(ctx) }); err != nil {
		return nil, err
	}
	if k.ACLs {
		if err := k.Persist(ctx, func() error { return k.copyACLs(ctx) }); err != nil {
			return nil, err
		}
		if err := k.Persist(ctx, func() error { return k.warnOfHidden(ctx) }); err != nil {
			return nil, err
		}
	}
	if err := k.Persist(ctx, func() error { return k.checkLogins(ctx) }); err != nil {
		return nil, err
	}
	if k.Back {
		if err := k.Persist(ctx, func() error { return k.checkBack(ctx) }); err != nil {
			return nil, err
		}
		defer k.leaveWaiting()
	}
	if k.DryRun {
		k.nameUnserved(ctx)
		k.leaveOldFormats(ctx)
		return k.plan(ctx)
	}
	for again := true; again; again = k.Follow && err == nil {
		err = k.withOthers(ctx, func() error {
			err := k.round(ctx)
			if err != nil {
				k.forgetLastRecords()
			}
			if err != nil && k.Back {
				_ = k.readStates(ctx) // the local backlog keeps growing while the source is down
			}
			k.publishStats(err)
			// The round is repeated without a topic that fails permanently, so that this topic blocks no
			// other row.
			_, isOfTopic := errors.AsType[topicError](err)
			if k.Back && ctx.Err() == nil && (!isOfTopic || !importer.IsPermanent(err)) {
				k.report(ctx, err)
			}
			return err
		})
	}
	k.leaveMissedDeletions()
	if err == nil && k.Finish {
		err = k.finish(ctx)
	}
	ctx, cancel := importer.WithGrace(ctx)
	defer cancel()
	if k.Back && k.storePositions(ctx) == nil { // otherwise the next run recovers the positions from the source
		k.reportEnd(ctx)
	}
	return k.summarize(ctx), err
}

func (k *Kafka) makeClients() (err error) {
	opts := []kgo.Opt{
		kgo.SeedBrokers(k.Brokers...), kgo.ClientID("polylog-import"), kgo.MetadataMinAge(importer.RetryPause / 2),
		kgo.RequestRetries(2), // Persist retries too, and reports it
		kgo.Dialer(k.dial),
	}
	if k.SASL != nil {
		opts = append(opts, kgo.SASL(k.SASL))
	}
	if k.client, err = kgo.NewClient(opts...); err != nil {
		return err
	}
	if k.backClient, err = kgo.NewClient(opts...); err != nil {
		k.client.Close()
		return err
	}
	k.admin, k.topics, k.groups = kadm.NewClient(k.client), map[string]*kafkaTopic{}, map[string]*kafkaGroup{}
	return nil
}

// reachBoth sends one request to each broker. A rejected login or certificate is a permanent error,
// because waiting fixes neither.
func (k *Kafka) reachBoth(ctx context.Context) error {
	if _, err := k.States(ctx, k.Vhost); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, importer.AnswerTimeout)
	defer cancel()
	err := k.client.Ping(ctx)
	if err == nil {
		return nil
	}
	err = fmt.Errorf("connecting to Kafka at %s: %w; check the address, ssl:// and the -source flags", strings.Join(k.Brokers, ","), err)
	if e, ok := errors.AsType[*kerr.Error](err); ok && !e.Retriable || errtype.Is[*tls.CertificateVerificationError](err) {
		return importer.Permanent{Err: err}
	}
	return err
}

// fromKafka adds the failed step to an error from the source, and marks the error as permanent if a
// retry cannot help.
func fromKafka(err error, format string, args ...any) error {
	if err == nil {
		return nil
	}
	err = fmt.Errorf("%s at the source: %w", fmt.Sprintf(format, args...), err)
	switch {
	case errors.Is(err, kerr.TopicAuthorizationFailed):
		err = fmt.Errorf("%w (%s)", err, grantOnTopic)
	case errors.Is(err, kerr.GroupAuthorizationFailed):
		err = fmt.Errorf("%w (%s)", err, grantOnGroup)
	}
	if e, ok := errors.AsType[*kerr.Error](err); ok && !e.Retriable {
		return importer.Permanent{Err: err}
	}
	return err
}

// round copies what the source has now. With Follow it copies for a while instead.
func (k *Kafka) round(ctx context.Context) error {
	began := time.Now()
	if k.Back {
		k.retryLeft()
		if err := k.checkLogins(ctx); err != nil {
			return err
		}
	}
	// The groups are read first, so that their offsets lie within the records that are copied.
	if err := k.readGroups(ctx); err != nil {
		return err
	}
	if err := k.survey(ctx, false); err != nil {
		return err
	}
	if err := k.announceOffsets(ctx); err != nil {
		return err
	}
	if k.Follow && k.ACLs {
		k.followACLs(ctx)
	}
	if k.Back || k.Metrics != "" {
		k.describeMembers(ctx)
		k.noteSubscriptions()
		if err := k.findHidden(ctx); err != nil {
			return err
		}
	}
	var until time.Time
	if k.Follow {
		until = time.Now().Add(copyTime(time.Since(began)))
		if k.Back && k.roundsSinceGrant < shortRounds {
			until = time.Now().Add(importer.RoundTime)
		}
		k.roundsSinceGrant++
	}
	if err := k.copyBothWays(ctx, until); err != nil {
		return err
	}
	if err := k.readStates(ctx); err != nil { // copying may have moved the partitions' start offsets
		return err
	}
	k.noteProgress(began)
	if err := k.translateGroups(ctx); err != nil {
		return err
	}
	if k.Follow {
		if err := k.readGroupsHere(ctx); err != nil && (k.Back || !importer.IsPermanent(err)) { // older releases lack the route
			return err
		}
	}
	if k.Back {
		if err := k.sendGroups(ctx); err != nil {
			return err
		}
	}
	if err := k.writeGroups(ctx); err != nil {
		return err
	}
	k.readAt = began
	return tick.Sleep(ctx, time.Until(until))
}

// shortRounds is how many rounds ignore copyTime after the start or a new permission. A topic needs
// up to that many to be found, copied and seen idle, and a deployment is probably waiting for it.
const shortRounds = 5

// copyTime returns how long a round copies after scanning the source. It grows with the scan's
// duration, so that a large cluster is queried less often. It is capped, because a scan is also
// slow while a broker restarts, and the reports must keep coming.
func copyTime(survey time.Duration) time.Duration {
	return min(max(importer.RoundTime, 5*survey), importapi.ReportEvery)
}

// copyBothWays copies in both directions independently, so that a broker with a full disk can still
// be read.
func (k *Kafka) copyBothWays(ctx context.Context, until time.Time) error {
	if !k.Back {
		return k.copyRecords(ctx, until)
	}
	k.warnOfConflicts()
	if err := k.beginBack(ctx); err != nil {
		return err
	}
	back := make(chan error, 1)
	go func() { back <- k.copyBack(ctx, until) }()
	return cmp.Or(k.copyRecords(ctx, until), <-back, k.storePositions(ctx))
}

func (k *Kafka) sortedTopics() []*kafkaTopic {
	return slices.SortedFunc(maps.Values(k.topics), func(a, b *kafkaTopic) int { return cmp.Compare(a.name, b.name) })
}

// finish opens the topics to all writers, if the source has no more records for any of them.
func (k *Kafka) finish(ctx context.Context) error {
	if err := tick.Sleep(ctx, importer.QuietTime); err != nil {
		return err
	}
	if err := k.withOthers(ctx, func() error { return k.survey(ctx, false) }); err != nil {
		return err
	}
	if err := k.nameGone(ctx); err != nil {
		return err
	}
	var open []*kafkaTopic
	for _, t := range k.sortedTopics() {
		if t.flowsBack() {
			if t.isWrittenLate() {
				k.Leave(topicObject(t.name), errors.New("it "+importer.WrittenLate+", and -except-topics excludes it"))
			}
			continue
		}
		if k.keepsDeletedKeys(t) { // The advice is to delete the topic, so no producer may write to it yet.
			continue
		}
		for _, p := range t.partitions {
			switch {
			case p.stable < p.end:
				return fmt.Errorf("nothing was finished: %v has an open transaction at the source; let it end, and run -finish again", p)
			case p.next < p.end:
				return fmt.Errorf("nothing was finished: %v is still written at the source; stop its producers, and run -finish again", p)
			}
		}
		open = append(open, t)
	}
	for _, name := range slices.Sorted(maps.Keys(k.groups)) {
		if g := k.groups[name]; g.active && len(g.written) > 0 && len(open) > 0 {
			k.WarnOnce("group %q still has members at the source, which get further records only while -follow -back runs", name)
		}
	}
	return importer.Each(ctx, importer.Calls, open, func(ctx context.Context, t *kafkaTopic) error {
		return k.OrLeave(ctx, topicObject(t.name), k.Persist(ctx, func() error {
			_, err := k.End(ctx, k.Vhost, t.requested.Name, t.state.Ends)
			return err
		}))
	})
}

// plan lists what an import would do.
func (k *Kafka) plan(ctx context.Context) (importer.Summary, error) {
	if err := k.readGroups(ctx); err != nil {
		return nil, err
	}
	// The ends are read after the groups, or a live group's offsets would seem to lie beyond them.
	if err := k.withOthers(ctx, func() error { return k.readSource(ctx) }); err != nil {
		return nil, err
	}
	for _, name := range slices.Sorted(maps.Keys(k.groups)) {
		if offsets, _ := k.offsetsOf(name); len(offsets) > 0 {
			k.Sayf("would copy the offsets of group %q", name)
		}
	}
	rows := importer.Summary{{"TOPIC", "PARTITIONS", "OFFSETS TO COPY", "WOULD BE", "SETTINGS"}}
	for _, t := range k.sortedTopics() {
		var settings []string
		for _, name := range slices.Sorted(maps.Keys(t.requested.Settings)) {
			settings = append(settings, name+"="+t.requested.Settings[name])
		}
		action := "created"
		behind := t.behind()
		if t.flowsBack() && k.Back {
			action, behind = "copied back", t.backlog()
		} else if t.flowsBack() {
			action = "left alone"
		} else if t.state.Source != "" {
			action = "continued"
		}
		rows = append(rows, []any{t.name, len(t.partitions), behind, action, strings.Join(settings, " ")})
	}
	return rows, nil
}

// summarize returns the summary, or nil if the node is unreachable. The end offsets are summed over
// the partitions.
func (k *Kafka) summarize(ctx context.Context) importer.Summary {
	if k.readStates(ctx) != nil {
		return nil
	}
	rows := importer.Summary{{"TOPIC", "PARTITIONS", "END AT SOURCE", "END HERE", "COPIED NOW", "RECORDS HERE", "STATE"}}
	for _, t := range k.sortedTopics() {
		var there, here, copied int64
		for _, p := range t.partitions {
			there, here, copied = there+p.end, here+p.next, copied+p.copied+p.sentBack
		}
		state := importer.StateName(t.state.Finished)
		if t.state.Back != nil {
			here, state = 0, fmt.Sprintf("%d offsets wait to flow back", t.backlog())
			for _, head := range t.state.Heads {
				here += head
			}
			if t.state.Finished {
				state = "finished; " + state
			}
		}
		rows = append(rows, []any{t.name, len(t.partitions), there, here, copied, t.state.Records, state})
	}
	groups := 0
	for _, g := range k.groups {
		groups += min(len(g.written), 1)
	}
	k.Sayf("groups whose offsets were copied: %d", groups)
	return rows
}
