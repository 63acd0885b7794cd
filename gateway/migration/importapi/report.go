package importapi

import (
	"cmp"
	"regexp"
	"slices"
	"strings"
	"time"
)

// Report is a running importer's status for one vhost. The importer posts it to the route "report"
// at least every ReportEvery. The node keeps each job's latest report, shows it in `polylog import
// status` and in the web UI, and raises a problem when it is older than ReportLate. A report with
// Ended set removes it.
type Report struct {
	Kind   string `json:"kind"`   // KindRabbitMQ or KindKafka
	Source string `json:"source"` // the old broker's address, without a login
	Ended  bool   `json:"ended,omitempty"`
	// SourceID is the source's cluster ID. An older importer or node leaves it empty.
	SourceID string `json:"source_id,omitempty"`
	// Finished means that a migration from RabbitMQ was completed, rather than abandoned.
	Finished bool `json:"finished,omitempty"`
	// Job distinguishes the imports from Kafka that serve different clusters or topics in one vhost.
	// All instances of one command have the same Job.
	Job uint32 `json:"job,omitempty"`
	// Topics selects what an import from Kafka copies. An older importer or node leaves it nil.
	Topics *Pattern `json:"topics,omitempty"`
	// LookMillis is how long the importer takes to notice a change in an idle queue or topic.
	LookMillis int64 `json:"look_ms,omitempty"`
	// ReadMillis is how old the readings behind the verdicts were when the report was sent.
	ReadMillis int64 `json:"read_ms,omitempty"`

	Rows        []Row    `json:"rows"`
	MoreRows    int      `json:"more_rows,omitempty"` // number of rows that were truncated
	Clients     []Client `json:"clients"`             // the clients of the old broker
	MoreClients int      `json:"more_clients,omitempty"`

	// HasInventory is false if the importer or a node is too old for Omitted and rollback verdicts.
	HasInventory bool       `json:"inventory,omitempty"`
	Omitted      []Omission `json:"omitted,omitempty"`
	MoreOmitted  int        `json:"more_omitted,omitempty"`

	// Exchanges has the verdicts for publishers. An older importer or node leaves it empty.
	Exchanges []Row `json:"exchanges,omitempty"`

	// The node sets these fields.
	Vhost     string `json:"vhost"`
	AgeMillis int64  `json:"age_ms"`
	IsLate    bool   `json:"late"`
}

// Pattern selects names. A nil expression excludes none.
type Pattern struct {
	Only   *regexp.Regexp `json:"only,omitempty"`
	Except *regexp.Regexp `json:"except,omitempty"`
}

func (p Pattern) Matches(name string) bool {
	return (p.Only == nil || p.Only.MatchString(name)) && (p.Except == nil || !p.Except.MatchString(name))
}

// Withhold changes all verdicts to "must wait".
func (r *Report) Withhold(reason string) {
	for _, rows := range [][]Row{r.Rows, r.Exchanges} {
		for i := range rows {
			rows[i].Withhold(reason)
		}
	}
}

// HasAddress reports whether the importer was given this address of the source.
func (r *Report) HasAddress(address string) bool {
	return slices.Contains(strings.Split(r.Source, ","), address)
}

// HasSourceOf reports whether both reports describe the same cluster. Neither the cluster ID nor
// the address is enough alone: container images ship with a fixed cluster ID, and localhost differs
// from machine to machine.
func (r *Report) HasSourceOf(other *Report) bool {
	return r.Kind == other.Kind && (r.SourceID == other.SourceID || r.SourceID == "" || other.SourceID == "") &&
		slices.ContainsFunc(strings.Split(other.Source, ","), r.HasAddress)
}

// IsStale reports whether the report is too old to let anything migrate. An importer that was
// paused can send a new report of old readings.
func (r *Report) IsStale() bool {
	return r.AgeMillis > VerdictLife.Milliseconds() || r.AgeMillis+r.ReadMillis > ReportLate.Milliseconds()
}

// These are the values of Report.Kind.
const (
	KindRabbitMQ = "rabbitmq"
	KindKafka    = "kafka"
)

// These are the intervals and size limits of a Report.
const (
	ReportEvery = 15 * time.Second
	ReportLate  = time.Minute
	VerdictLife = 2 * ReportEvery // an older report allows no migration
	RowsMax     = 5000
	ClientsMax  = 1000
)

// Row is a queue, a topic or a group. "Here" is Polylog, and "there" the old broker.
type Row struct {
	Kind           string `json:"kind"` // queue, stream, topic, group, exchange, shovel, temporary or conflict
	Name           string `json:"name"`
	ConsumersHere  int64  `json:"consumers_here"` // excluding the importer's own consumers
	ConsumersThere int64  `json:"consumers_there"`
	Flow           string `json:"flow"`    // FlowsHere, FlowsThere, or "" if nothing is forwarded
	Waiting        int64  `json:"waiting"` // messages that are not forwarded yet
	// These fields count the messages that were forwarded since the importer started.
	CrossedHere  int64 `json:"crossed_here"`
	CrossedThere int64 `json:"crossed_there"`
	// Trouble explains why messages are not forwarded, or what differs between the two brokers.
	Trouble string `json:"trouble,omitempty"`

	// Verdict is empty for temporary queues, and if the importer or the node runs an older release.
	Verdict string `json:"verdict,omitempty"`
	Reason  string `json:"reason,omitempty"` // why the clients must wait, and what to do
	// These fields replace Verdict and Reason for a rollback. They are empty if both directions have
	// the same verdict.
	RollbackVerdict string `json:"rollback_verdict,omitempty"`
	RollbackReason  string `json:"rollback_reason,omitempty"`
	// PublishedMillis is the Unix time at which a new message was last noticed at the source.
	PublishedMillis int64 `json:"source_published_ms,omitempty"`
	// IsBypassed means that a queue's workers are at the source, or were last seen there. The node
	// then refuses the queue's Kafka and MQTT readers.
	IsBypassed bool `json:"bypassed,omitempty"`
	// Subscribed lists a group's subscriptions that no committed offset shows. Kafka forgets them
	// when the members stop, so a restarted importer reads them from here.
	Subscribed []string `json:"subscribed,omitempty"`
	// Lost lists what a queue or topic has permanently lost. A restarted importer takes the list over
	// as long as the topic has the same State.ID.
	Lost []Loss `json:"lost,omitempty"`
	ID   string `json:"id,omitempty"`
}

// Omission is an object of the source that the importer does not migrate. It blocks a gate that
// selects it, unless another importer of the same source has a Row for it.
type Omission struct {
	Kind   string `json:"kind"`  // vhost, queue, stream, topic or group
	Vhost  string `json:"vhost"` // may differ from the report's
	Name   string `json:"name"`
	Reason string `json:"reason"` // includes the remedy
	// IsExcluded marks the operator's own choice, which does not block a gate without selectors.
	IsExcluded bool `json:"excluded,omitempty"`
}

// These are the values of Row.Verdict. A group that may move can start on either broker, unless
// Reason names one.
const (
	MayMove  = "may move"
	HasMoved = "has moved" // the row's producers or members already use Polylog
	MustWait = "must wait"
)

// Loss describes records that one broker deleted before they were forwarded.
type Loss struct {
	What string `json:"what"`
	// KeepsKeys means that keys that were deleted at the source may still exist here.
	KeepsKeys bool `json:"keeps_keys,omitempty"`
	// Millis is the Unix time at which the loss was last noticed. If it is recent, the node reports a
	// problem.
	Millis int64 `json:"at_ms,omitempty"`
}

// IsClear reports whether the row may move or has moved.
func (r Row) IsClear() bool { return r.Verdict == MayMove || r.Verdict == HasMoved }

// Withhold changes a row's verdict to "must wait", unless the row has no verdict or already waits.
func (r *Row) Withhold(reason string) {
	if r.IsClear() {
		r.Verdict, r.Reason = MustWait, reason
	}
	if r.RollbackVerdict != "" {
		r.BlockRollback(reason)
	}
}

// BlockMigration is like Withhold, for a blocker that does not affect a rollback.
func (r *Row) BlockMigration(reason string) {
	if back := r.ForRollback(); r.IsClear() {
		r.RollbackVerdict, r.RollbackReason = back.Verdict, back.Reason
		r.Verdict, r.Reason = MustWait, reason
	}
}

// BlockRollback is like Withhold, for a blocker that affects only a rollback.
func (r *Row) BlockRollback(reason string) {
	if r.ForRollback().IsClear() {
		r.RollbackVerdict, r.RollbackReason = MustWait, reason
	}
}

// ForRollback returns the row with the verdict for clients that return to the source.
func (r Row) ForRollback() Row {
	if r.RollbackVerdict != "" {
		r.Verdict, r.Reason = r.RollbackVerdict, r.RollbackReason
	}
	return r
}

// These are the values of Row.Flow.
const (
	FlowsHere  = "here"
	FlowsThere = "there"
)

// Client represents the connections, or a group's members, that have the same name, user and host.
type Client struct {
	Name        string `json:"name"`
	User        string `json:"user"`
	Host        string `json:"host"`
	Connections int    `json:"connections"`
	// ByCertificate says that the client has logged in without a password. Only the import needs it.
	ByCertificate bool `json:"-"`
}

// Cut drops the rows and clients beyond the limits, so the caller must put the important ones
// first. Cut sorts the omissions itself.
func (r *Report) Cut() {
	isOmitted := map[string]bool{}
	for _, o := range r.Omitted {
		isOmitted[o.Vhost] = isOmitted[o.Vhost] || o.Kind == "vhost"
	}
	rank := func(o Omission) int {
		if o.Kind == "queue" && isOmitted[o.Vhost] { // the vhost's own row already says this
			return 4
		}
		return slices.Index([]bool{o.Kind == "vhost" && !o.IsExcluded, !o.IsExcluded, o.Kind == "vhost", true}, true)
	}
	slices.SortFunc(r.Omitted, func(a, b Omission) int {
		return cmp.Or(rank(a)-rank(b), cmp.Compare(a.Vhost, b.Vhost), cmp.Compare(a.Name, b.Name), cmp.Compare(a.Kind, b.Kind))
	})
	if more := len(r.Omitted) - RowsMax; more > 0 {
		r.Omitted, r.MoreOmitted = r.Omitted[:RowsMax], r.MoreOmitted+more
	}
	if more := len(r.Rows) - RowsMax; more > 0 {
		r.Rows, r.MoreRows = r.Rows[:RowsMax], r.MoreRows+more
	}
	r.Exchanges = r.Exchanges[:min(len(r.Exchanges), RowsMax)] // the gate fails for an exchange that is not listed
	if more := len(r.Clients) - ClientsMax; more > 0 {
		r.Clients, r.MoreClients = r.Clients[:ClientsMax], r.MoreClients+more
	}
}
