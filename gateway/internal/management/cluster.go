package management

import (
	"context"
	"encoding/json"
	"errors"
	"sync"

	"github.com/polylog-broker/polylog/logstore"
)

// Cluster is this node and the way to the others. A node that is alone leaves the last three nil.
type Cluster struct {
	Name, Node string
	// Self describes this node. Counting its open files takes time, and is done only on request.
	Self func(withFiles bool) Node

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

// question is what one node asks of all.
type question struct {
	Files bool // count the open files
}

// report is a node's answer.
type report struct {
	name string
	err  error // the node is not running, or is silent
	Node Node
}

// Answer answers the question of another node.
func (a *API) Answer(text []byte) []byte {
	var q question
	if json.Unmarshal(text, &q) != nil {
		return nil
	}
	text, _ = json.Marshal(a.report(q)) // a report has only texts and numbers
	return text
}

func (a *API) report(q question) report {
	return report{name: a.Cluster.Node, Node: a.Cluster.Self(q.Files)}
}

// ask returns a report for each member of the cluster. This node's is the first.
func (c *call) ask(q question) []report {
	all := []report{c.report(q)}
	if c.Cluster.Others == nil {
		return all
	}
	text, _ := json.Marshal(q) // a question has only texts and flags
	others := c.Cluster.Others()
	reports := make(chan report, len(others))
	var asking sync.WaitGroup
	for name, isLive := range others {
		asking.Go(func() {
			r := report{name: name, err: errNotRunning}
			if isLive {
				var answer []byte
				if answer, r.err = c.Cluster.Ask(c.ctx, name, text); r.err == nil {
					r.err = json.Unmarshal(answer, &r)
				}
			}
			reports <- r
		})
	}
	asking.Wait()
	for range others {
		all = append(all, <-reports)
	}
	return all
}

var errNotRunning = errors.New("the node is not running")
