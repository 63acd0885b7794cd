// Package stats tracks statistics that are not stored in the log: counters, rates, each node's
// connections, and connection limits. A node samples its own statistics and queries the other nodes
// for theirs.
package stats

import (
	"context"
	"encoding/json"
	"errors"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/polylog-broker/polylog/gateway/links"
	"github.com/polylog-broker/polylog/gateway/tiering"
	"github.com/polylog-broker/polylog/gateway/web/api"
	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/protocols/stream"
	"github.com/polylog-broker/polylog/viewlayer/exchange"
	"github.com/polylog-broker/polylog/viewlayer/group"
	"github.com/polylog-broker/polylog/viewlayer/queue"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

type object = map[string]any

// Stats holds a node's samples and its link to other nodes. It is safe for concurrent use.
type Stats struct {
	*api.Broker
	Cluster Cluster
	Tier    *tiering.Node // nil without a bucket
	Links   *links.Runner
	samples samples
}

// Reader reads the cluster's statistics for one call. It fetches each kind only once.
type Reader struct {
	*api.Call
	Stats      *Stats
	queueStats *queue.Census       // nil until it is needed
	elsewhere  map[Place][]reading // the other nodes' readings; see fetchReadings
	restarted  int64               // the latest Report.Started among those readings

	misses map[missPlace]group.Miss // nil until Missed needs them
}

func (st *Stats) Reader(c *api.Call) *Reader { return &Reader{Call: c, Stats: st} }

// Cluster describes this node and how to reach the others. A single node leaves the last three
// fields nil.
type Cluster struct {
	Name, Node string
	ID         string // the cluster ID that Kafka clients see
	// Self describes this node. Counting its open files takes time, and is done only on request.
	Self    func(withFiles bool) Node
	Clients *stream.Registry // this node's clients
	// Problems returns what is wrong with this node. It may be nil.
	Problems func() []Problem
	// DiskFiles measures this node's data directory. It may be nil.
	DiskFiles func() *DiskFiles
	// Ready returns why this node should get no clients, or nil. It may be nil.
	Ready func() error
	// HungDisk returns an error while a single node's disk hangs. It may be nil.
	HungDisk func() error
	// IsFull reports whether this node has reached its limit of AMQP connections. It may be nil.
	IsFull func() bool
	// CertificateDays returns when this node's certificates expire, by the setting that names them.
	CertificateDays func() map[string]float64

	// Others lists the other members, each with whether it is live.
	Others func() map[string]bool
	// Ask sends a request to Stats.Answer on another node.
	Ask func(ctx context.Context, node string, question []byte) ([]byte, error)
	// Tolerates says how many more nodes may fail.
	Tolerates func(context.Context) Tolerance
}

// Node is a node's description of itself. Nodes of different releases exchange it as JSON.
type Node struct {
	UptimeMillis          int64
	PID, Processors       int
	Goroutines            int
	FilesUsed, FilesMax   int64
	MemoryUsed, MemoryMax int64
	MemoryAlarm, Draining bool
	Disk                  logstore.FreeSpace
	Listeners             []Listener
	Leads                 bool
	DiskUsed              int64            // bytes used by the log
	Connections           map[string]int64 // keyed by each enabled protocol
	Counters              map[string]int64 // the keys are defined in overview.go

	// Each node reports how many bytes are waiting for its uploads, and why.
	TierWaiting int64  `json:",omitempty"`
	TierProblem string `json:",omitempty"`
	// IsRetired means that the node has closed its clients and links for a switchover.
	IsRetired bool `json:",omitempty"`
	// DirectProblem says why the node writes direct topics through the log.
	DirectProblem string `json:",omitempty"`
}

type Listener struct {
	Protocol string // RabbitMQ's name for the protocol, such as amqp/ssl
	Host     string
	Port     int
}

// Question is a request from one node to all nodes. With no pointer set, it requests the Node.
type Question struct {
	Files             bool // count the open files
	Problems, History bool
	AccessVersion     bool `json:",omitempty"`
	DiskFiles         bool `json:",omitempty"`
	Links             bool `json:",omitempty"`
	GroupMisses       bool `json:",omitempty"`

	List     *ListQuestion     `json:",omitempty"`
	Close    *CloseQuestion    `json:",omitempty"`
	Readings *readingsQuestion `json:",omitempty"`
	Counts   *account          `json:",omitempty"`
	Account  *topic.ID         `json:",omitempty"`
	Forget   *group.Miss       `json:",omitempty"` // clears the counts of its group and topic
	Holders  *holdersQuestion  `json:",omitempty"`
	Sent     *SentQuestion     `json:",omitempty"`
	Followed *followedQuestion `json:",omitempty"`

	QueueHistory *topic.ID `json:",omitempty"`
	Credit       *topic.ID `json:",omitempty"`
	ContestID    *soleID   `json:",omitempty"`
	Publishes    *string   `json:",omitempty"` // the vhost whose publishes are requested; empty means all
	QueueUsers   *string   `json:",omitempty"` // the vhost whose publishes are requested; empty means all

	DeleteGroup   *GroupName `json:",omitempty"`
	DescribeGroup *GroupName `json:",omitempty"`
}

type Report struct {
	Name string `json:"-"`
	Err  error  `json:"-"` // set if the node is not running or did not respond
	// Started is when the node's counts began, in Unix ms. It is 0 if the node's release does not
	// report it.
	Started int64 `json:",omitzero"`

	Node     Node                 `json:",omitzero"`
	Rates    map[string]float64   `json:",omitzero"` // the rates of the Node's counters
	Problems []Problem            `json:",omitzero"`
	History  map[string][]float64 `json:",omitzero"`
	Until    time.Time            `json:"-"` // the time of the last sample in this node's History

	List     api.Selection   `json:",omitzero"`
	Readings []placedReading `json:",omitzero"`
	Closed   int             `json:",omitzero"`
	Counts   stream.Counts   `json:",omitzero"`
	KeepsID  bool            `json:",omitzero"`
	Account  Account         `json:",omitzero"`

	Sent    Sent               `json:",omitzero"`
	Holders []HolderConnection `json:",omitzero"`
	Links   []links.Status     `json:",omitzero"`
	Credit  []queue.Credit     `json:",omitzero"` // nil if the node's release does not report it

	Publishes  []exchange.RecentPublish `json:",omitzero"`
	QueueUsers []QueueUser              `json:",omitzero"`

	GroupMisses []group.Miss `json:",omitzero"`

	AccessVersion *uint64 `json:",omitempty"` // nil if the node's release does not report it
	Followed      *uint64 `json:",omitempty"` // nil if the node's release does not report it

	DiskFiles    *DiskFiles    `json:",omitempty"` // nil if the node's release does not report it
	QueueHistory *QueueHistory `json:",omitempty"` // nil if the node's release does not report it

	Deletion *outcome     `json:",omitempty"` // nil unless the node coordinates the group
	Group    *coordinated `json:",omitempty"` // nil if the node's release does not report it
}

func (st *Stats) Answer(text []byte) []byte {
	var q Question
	if json.Unmarshal(text, &q) != nil {
		return nil
	}
	r := st.Report(q)
	encode(&r.List)
	text, _ = json.Marshal(r) // a report has only strings, numbers and valid JSON
	return text
}

func (st *Stats) Report(q Question) Report {
	r := Report{Name: st.Cluster.Node, Started: st.Started}
	switch {
	case q.Credit != nil: // check this before AccessVersion, which such a request also sets
		r.Credit = st.creditHere(*q.Credit)
	case q.AccessVersion:
		r.AccessVersion = new(st.Table.Version())
	case q.Followed != nil:
		r.Followed = new(st.Topics.Followed(q.Followed.Topics))
	case q.Publishes != nil:
		r.Publishes = st.Router.Publishes().Own(*q.Publishes)
	case q.QueueUsers != nil:
		r.QueueUsers = st.queueUsersHere(*q.QueueUsers)
	case q.Forget != nil:
		st.Groups.ForgetMisses(q.Forget.Namespace, q.Forget.Group, q.Forget.Topic)
	case q.GroupMisses:
		r.GroupMisses = st.Groups.Misses()
	case q.Links:
		r.Links = st.Links.Live()
	case q.List != nil:
		r.List = st.answerList(q.List)
	case q.DeleteGroup != nil:
		r.Deletion = st.deleteOwnGroup(q.DeleteGroup)
	case q.DescribeGroup != nil:
		r.Group = st.describeOwnGroup(q.DescribeGroup)
	case q.Close != nil:
		r.Closed = st.closeHere(q.Close)
	case q.Counts != nil:
		r.Counts = st.Cluster.Clients.Counts(q.Counts.User, q.Counts.Vhost)
	case q.ContestID != nil:
		r.KeepsID = st.Cluster.Clients.ContestID(q.ContestID.User, q.ContestID.Vhost, q.ContestID.ID)
	case q.Account != nil:
		r.Account = st.ownAccount(*q.Account)
	case q.QueueHistory != nil:
		r.QueueHistory = st.samples.rounds.of(*q.QueueHistory)
	case q.Sent != nil:
		r.Sent = st.sentHere(q.Sent)
	case q.Holders != nil:
		r.Holders = st.holdersHere(q.Holders)
	case q.Readings != nil:
		r.Readings = st.answerReadings(q.Readings)
	default:
		st.describeSelf(q, &r)
	}
	return r
}

func (st *Stats) describeSelf(q Question, r *Report) {
	r.Node, r.Rates = st.Cluster.Self(q.Files), map[string]float64{}
	for name := range r.Node.Counters {
		r.Rates[name] = entry(st.samples.node.rates(name), 0)
	}
	if q.Problems && st.Cluster.Problems != nil {
		r.Problems = st.Cluster.Problems()
	}
	if q.DiskFiles && st.Cluster.DiskFiles != nil {
		r.DiskFiles = st.Cluster.DiskFiles()
	}
	if q.History {
		r.History, r.Until = st.samples.copyHistory()
	}
}

// Ask returns a report for each member of the cluster. This node's is the first.
func (c *Reader) Ask(q Question) []Report {
	others := c.Stats.askOthers(c.Ctx, q)
	return append([]Report{c.Stats.Report(q)}, others()...)
}

// askOthers sends a request to the other members. It returns a function that waits for their
// reports.
func (st *Stats) askOthers(ctx context.Context, q Question) (wait func() []Report) {
	var all []Report
	var asking sync.WaitGroup
	if st.Cluster.Others != nil {
		text, _ := json.Marshal(q) // the request has only strings, numbers and booleans
		isLive := st.Cluster.Others()
		all = make([]Report, len(isLive))
		for i, name := range slices.Sorted(maps.Keys(isLive)) {
			all[i] = (Report{Name: name, Err: ErrNotRunning})
			if isLive[name] {
				asking.Go(func() { all[i].Err = st.askNode(ctx, text, &all[i]) })
			}
		}
	}
	return func() []Report {
		asking.Wait()
		return all
	}
}

func (st *Stats) askNode(ctx context.Context, question []byte, into *Report) error {
	answer, err := st.Cluster.Ask(ctx, into.Name, question)
	if err != nil {
		return err
	}
	return json.Unmarshal(answer, into)
}

var ErrNotRunning = errors.New("the node is not running")
