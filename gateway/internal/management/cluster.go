package management

import (
	"context"
	"encoding/json"
	"errors"
	"maps"
	"slices"
	"sync"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/protocols/stream"
)

// Cluster is this node and the way to the others. A node that is alone leaves the last three nil.
type Cluster struct {
	Name, Node string
	// Self describes this node. Counting its open files takes time, and is done only on request.
	Self    func(withFiles bool) Node
	Clients *stream.Registry // of this node

	// Others lists the other members, each with whether it is live.
	Others func() map[string]bool
	// Ask brings a question to API.Answer on another node.
	Ask func(ctx context.Context, node string, question []byte) ([]byte, error)
	// Critical returns why the cluster could not do without one more node, or "".
	Critical func(context.Context) string
}

// Node is what a node says of itself. Nodes of different releases exchange it as JSON.
type Node struct {
	UptimeMillis          int64
	PID, Processors       int
	FilesUsed, FilesMax   int64
	MemoryUsed, MemoryMax int64
	MemoryAlarm, Draining bool
	Disk                  logstore.Room
	Listeners             []Listener
	Connections, Channels int64
	Messages              map[string]int64 // counters, under their names in message_stats
}

// Listener is a socket for clients.
type Listener struct {
	Protocol string // as RabbitMQ calls it, such as amqp/ssl
	Host     string
	Port     int
}

// question is what one node asks of all. Without one of the pointers, it asks for the Node.
type question struct {
	Files bool // count the open files

	List   *listQuestion  `json:",omitempty"`
	Close  *closeQuestion `json:",omitempty"`
	Counts *account       `json:",omitempty"`

	DeleteGroup *groupName `json:",omitempty"`
}

// report is a node's answer.
type report struct {
	name string
	err  error // the node is not running, or is silent
	Node Node  `json:",omitzero"`

	List   selection     `json:",omitzero"`
	Closed int           `json:",omitzero"`
	Counts stream.Counts `json:",omitzero"`

	Deletion *outcome `json:",omitempty"` // nil unless the node coordinates the group
}

// Answer answers the question of another node.
func (a *API) Answer(text []byte) []byte {
	var q question
	if json.Unmarshal(text, &q) != nil {
		return nil
	}
	r := a.report(q)
	r.List.encode()
	text, _ = json.Marshal(r) // a report has only texts, numbers and valid JSON
	return text
}

func (a *API) report(q question) report {
	r := report{name: a.Cluster.Node}
	switch {
	case q.List != nil:
		r.List = a.answerList(q.List)
	case q.DeleteGroup != nil:
		r.Deletion = a.deleteOwnGroup(q.DeleteGroup)
	case q.Close != nil:
		r.Closed = a.closeHere(q.Close)
	case q.Counts != nil:
		r.Counts = a.Cluster.Clients.Counts(q.Counts.User, q.Counts.Vhost)
	default:
		r.Node = a.Cluster.Self(q.Files)
	}
	return r
}

// ask returns a report for each member of the cluster. This node's is the first.
func (c *call) ask(q question) []report {
	others := c.askOthers(c.ctx, q)
	return append([]report{c.report(q)}, others()...)
}

// askOthers sends a question to the other members. The result waits for their reports.
func (a *API) askOthers(ctx context.Context, q question) (wait func() []report) {
	var all []report
	var asking sync.WaitGroup
	if a.Cluster.Others != nil {
		text, _ := json.Marshal(q) // a question has only texts, numbers and flags
		isLive := a.Cluster.Others()
		all = make([]report, len(isLive))
		for i, name := range slices.Sorted(maps.Keys(isLive)) {
			if all[i] = (report{name: name, err: errNotRunning}); isLive[name] {
				asking.Go(func() { all[i].err = a.askNode(ctx, text, &all[i]) })
			}
		}
	}
	return func() []report {
		asking.Wait()
		return all
	}
}

func (a *API) askNode(ctx context.Context, question []byte, into *report) error {
	answer, err := a.Cluster.Ask(ctx, into.name, question)
	if err != nil {
		return err
	}
	return json.Unmarshal(answer, into)
}

var errNotRunning = errors.New("the node is not running")
