package importapi

import (
	"cmp"
	"slices"
	"strings"
	"time"
)

// Report is what a running import knows of a move in one vhost. The command posts it to the route
// report at least every ReportEvery. The node keeps the last one of each job, shows it in `polylog
// import status` and on the page, and has a problem when it is older than ReportLate. A report with
// Ended removes it.
type Report struct {
	Kind   string `json:"kind"`   // KindRabbitMQ or KindKafka
	Source string `json:"source"` // the old broker's address, without a login
	Ended  bool   `json:"ended,omitempty"`
	// SourceID is the source's cluster ID. An older importer or node leaves it empty.
	SourceID string `json:"source_id,omitempty"`
	// Finished says that the move from RabbitMQ that has ended was not given up.
	Finished bool `json:"finished,omitempty"`
	// Job tells apart the imports from Kafka that serve other clusters or topics in one vhost. The
	// copies of one command have the same.
	Job uint32 `json:"job,omitempty"`
	// LookMillis is how long the command takes to notice a change in an idle queue or topic.
	LookMillis int64 `json:"look_ms,omitempty"`
	// ReadMillis is how old the readings behind the verdicts were when the report was sent.
	ReadMillis int64 `json:"read_ms,omitempty"`

	Rows        []Row    `json:"rows"`
	MoreRows    int      `json:"more_rows,omitempty"` // that were cut off
	Clients     []Client `json:"clients"`             // at the old broker
	MoreClients int      `json:"more_clients,omitempty"`

	// HasInventory is false if the importer or a node is too old for Omitted and rollback verdicts.
	HasInventory bool       `json:"inventory,omitempty"`
	Omitted      []Omission `json:"omitted,omitempty"`
	MoreOmitted  int        `json:"more_omitted,omitempty"`

	// Exchanges has the verdicts for publishers. An older importer or node leaves it empty.
	Exchanges []Row `json:"exchanges,omitempty"`

	// The node sets these.
	Vhost     string `json:"vhost"`
	AgeMillis int64  `json:"age_ms"`
	IsLate    bool   `json:"late"`
}

// Withhold makes all clients wait.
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

// HasSourceOf reports whether both reports describe the same cluster. Neither sign is enough alone:
// container images ship with a fixed cluster ID, and localhost differs from machine to machine.
func (r *Report) HasSourceOf(other *Report) bool {
	return r.Kind == other.Kind && (r.SourceID == other.SourceID || r.SourceID == "" || other.SourceID == "") &&
		slices.ContainsFunc(strings.Split(other.Source, ","), r.HasAddress)
}

// IsStale reports whether the report is too old to let anything migrate. An importer that was
// paused can send a new report of old readings.
func (r *Report) IsStale() bool {
	return r.AgeMillis > VerdictLife.Milliseconds() || r.AgeMillis+r.ReadMillis > ReportLate.Milliseconds()
}

// The kinds of a Report.
const (
	KindRabbitMQ = "rabbitmq"
	KindKafka    = "kafka"
)

// The times and bounds of a Report.
const (
	ReportEvery = 15 * time.Second
	ReportLate  = time.Minute
	VerdictLife = 2 * ReportEvery // an older report lets nothing move
	RowsMax     = 5000
	ClientsMax  = 1000
)

// Row is a queue, a topic or a group. "Here" is Polylog, and "there" the old broker.
type Row struct {
	Kind           string `json:"kind"` // queue, stream, topic, group, exchange, shovel, temporary or conflict
	Name           string `json:"name"`
	ConsumersHere  int64  `json:"consumers_here"` // without the command's own
	ConsumersThere int64  `json:"consumers_there"`
	Flow           string `json:"flow"`    // FlowsHere, FlowsThere, or "" if nothing crosses
	Waiting        int64  `json:"waiting"` // the messages that have yet to cross
	// These count the messages that have crossed since the command started.
	CrossedHere  int64 `json:"crossed_here"`
	CrossedThere int64 `json:"crossed_there"`
	// Trouble says why messages do not cross, or what differs between the sides.
	Trouble string `json:"trouble,omitempty"`

	// Verdict is empty for the temporary queues, and from a command or node of an earlier release.
	Verdict string `json:"verdict,omitempty"`
	Reason  string `json:"reason,omitempty"` // why it must wait, and what to do
	// These replace Verdict and Reason for a rollback. They are empty if both directions agree.
	RollbackVerdict string `json:"rollback_verdict,omitempty"`
	RollbackReason  string `json:"rollback_reason,omitempty"`
	// PublishedMillis is the Unix time at which a new message was last noticed at the source.
	PublishedMillis int64 `json:"source_published_ms,omitempty"`
	// Subscribed lists a group's subscriptions that no committed offset shows. Kafka forgets them
	// when the members stop, so a restarted importer reads them from here.
	Subscribed []string `json:"subscribed,omitempty"`
	// Lost is what a queue or topic has lost for good. The next command takes it over while the topic
	// has the same ID, which is that of its State.
	Lost []Loss `json:"lost,omitempty"`
	ID   string `json:"id,omitempty"`
}

// Omission is an object of the source that the importer does not migrate. It blocks a gate that
// selects it, unless another importer of the same source has a Row for it.
type Omission struct {
	Kind   string `json:"kind"`  // vhost, queue, stream, topic or group
	Vhost  string `json:"vhost"` // may differ from the report's
	Name   string `json:"name"`
	Reason string `json:"reason"` // with the remedy
	// IsExcluded marks the operator's own choice, which does not block a gate without selectors.
	IsExcluded bool `json:"excluded,omitempty"`
}

// The verdicts of a Row. A group that may move can start on either side, unless Reason names one.
const (
	MayMove  = "may move"
	HasMoved = "has moved" // its producers or members are here
	MustWait = "must wait"
)

// Loss is something that one side had removed before it crossed.
type Loss struct {
	What string `json:"what"`
	// KeepsKeys says that keys may live on here which were deleted at the source.
	KeepsKeys bool `json:"keeps_keys,omitempty"`
}

// IsClear reports whether the row may move or has moved.
func (r Row) IsClear() bool { return r.Verdict == MayMove || r.Verdict == HasMoved }

// Withhold makes a row wait that has a verdict, unless it waits already.
func (r *Row) Withhold(reason string) {
	if r.IsClear() {
		r.Verdict, r.Reason = MustWait, reason
	}
	if r.RollbackVerdict != "" {
		r.BlockRollback(reason)
	}
}

// BlockMigration is Withhold for an obstacle that does not affect a rollback.
func (r *Row) BlockMigration(reason string) {
	if back := r.ForRollback(); r.IsClear() {
		r.RollbackVerdict, r.RollbackReason = back.Verdict, back.Reason
		r.Verdict, r.Reason = MustWait, reason
	}
}

// BlockRollback is Withhold for an obstacle that affects only a rollback.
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

// The directions in which the messages of a Row cross.
const (
	FlowsHere  = "here"
	FlowsThere = "there"
)

// Client stands for the connections, or a group's members, that have the same name, user and host.
type Client struct {
	Name        string `json:"name"`
	User        string `json:"user"`
	Host        string `json:"host"`
	Connections int    `json:"connections"`
	// ByCertificate says that the client has logged in without a password. Only the import needs it.
	ByCertificate bool `json:"-"`
}

// Cut drops the rows and clients beyond the bounds, so the caller puts the important ones first.
// It sorts the omissions itself.
func (r *Report) Cut() {
	isOmitted := map[string]bool{}
	for _, o := range r.Omitted {
		isOmitted[o.Vhost] = isOmitted[o.Vhost] || o.Kind == "vhost"
	}
	rank := func(o Omission) int {
		if o.Kind == "queue" && isOmitted[o.Vhost] { // the row of its vhost says the same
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
	r.Exchanges = r.Exchanges[:min(len(r.Exchanges), RowsMax)] // the gate fails for an unknown one
	if more := len(r.Clients) - ClientsMax; more > 0 {
		r.Clients, r.MoreClients = r.Clients[:ClientsMax], r.MoreClients+more
	}
}
