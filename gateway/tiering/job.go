package tiering

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"time"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/viewlayer/tier"
)

const (
	// jobWait is how long a call waits for a job to end before it responds with the job's progress.
	jobWait     = time.Second
	findingsMax = 1000
)

const (
	Check    = "check"
	Snapshot = "snapshot"
)

// ErrBusy means that the node is running another job.
var ErrBusy = errors.New("this node is running another job")

// Job is the state of a check or a snapshot. It lives in the memory of the node that runs it. A
// check that ends with an error keeps what it has found until then.
type Job struct {
	ID         string `json:"id"`
	Kind       string `json:"kind"`
	Node       string `json:"node"`
	Done       bool   `json:"done"`
	Error      string `json:"error,omitempty"`
	DoneBytes  int64  `json:"done_bytes"`
	TotalBytes int64  `json:"total_bytes"`

	Snapshot *SnapshotInfo `json:"snapshot,omitempty"` // the snapshot that was taken or verified
	Objects  int           `json:"objects"`            // number of verified objects
	Bytes    int64         `json:"bytes"`              // size of the verified objects
	Lost     int           `json:"lost"`               // number of lost objects; Findings lists the first ones
	Findings []Finding     `json:"findings"`

	PackedBytes int64 `json:"packed_bytes,omitempty"` // bytes verified in packs
}

// Finding is an object that is missing or damaged. A pack has one Finding per partition.
type Finding struct {
	Object  string `json:"object"`
	Missing bool   `json:"missing"`
	// Records is absent for a part of a snapshot.
	Records *Records `json:"records,omitempty"`
}

// Records is the offset range [From, To) of a partition.
type Records struct {
	Vhost     string `json:"vhost"`
	Topic     string `json:"topic"`
	Partition int    `json:"partition"`
	From      int64  `json:"from"`
	To        int64  `json:"to"`
}

type job struct {
	Job    // guarded by the Node's lock
	cancel context.CancelFunc
	ended  chan struct{}
}

// Begin starts a job of a kind. The job outlasts the call, and ends with Cancel or Stop.
func (n *Node) Begin(kind string) error {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.stopped {
		return logstore.ErrClosed
	}
	if n.job != nil && !n.job.Done {
		return fmt.Errorf("%w: a %s", ErrBusy, n.job.Kind)
	}
	ctx, cancel := context.WithCancel(context.Background())
	j := &job{Job{ID: rand.Text(), Kind: kind, Node: n.Name, Findings: []Finding{}}, cancel, make(chan struct{})}
	n.job = j
	go func() {
		defer close(j.ended)
		defer cancel()
		n.run(ctx, j, kind)
	}()
	return nil
}

func (n *Node) run(ctx context.Context, j *job, kind string) {
	progress := func(done, total int64) {
		n.mu.Lock()
		defer n.mu.Unlock()
		j.DoneBytes, j.TotalBytes = done, total
	}
	var err error
	r := &tier.Report{}
	if kind == Check {
		r, err = n.Owner.Check(ctx, progress)
	} else {
		r.Snapshot, err = n.Owner.TakeSnapshot(ctx, progress)
	}
	findings := n.describe(r.Findings[:min(len(r.Findings), findingsMax)])
	lost := map[string]bool{}
	for _, f := range r.Findings {
		lost[f.Name] = true
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	j.Done = true
	if err != nil {
		j.Error = err.Error()
	}
	j.Objects, j.Bytes, j.PackedBytes, j.Lost, j.Findings = r.Objects, r.Bytes, r.PackedBytes, len(lost), findings
	if r.Snapshot != nil {
		j.Snapshot = n.snapshotInfo(r.Snapshot.Time, r.Snapshot.Bytes())
	}
}

// describe names the topics of the objects.
func (n *Node) describe(found []tier.Finding) []Finding {
	described := []Finding{}
	if len(found) == 0 {
		return described
	}
	partitions := map[logstore.Shard]Records{}
	topics, _ := n.Topics.All() // without the topics, the findings still name the objects
	for _, t := range topics {
		for i, sh := range t.Shards {
			partitions[sh] = Records{Vhost: t.Namespace, Topic: t.Name, Partition: i}
		}
	}
	for _, f := range found {
		d := Finding{Object: f.Name, Missing: f.Missing}
		if f.Records != nil {
			d.Records = new(partitions[f.Records.Shard])
			d.Records.From, d.Records.To = f.Records.From, f.Records.To
		}
		described = append(described, d)
	}
	return described
}

func (n *Node) lastJob() *job {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.job
}

// Await returns the node's last job when it has ended, or after a second. ok is false if the node
// has run none.
func (n *Node) Await(ctx context.Context) (_ Job, ok bool) {
	j := n.lastJob()
	if j == nil {
		return Job{}, false
	}
	select {
	case <-j.ended:
	case <-time.After(jobWait):
	case <-ctx.Done():
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	return j.Job, true
}

// Cancel cancels the running job, and waits for it. If an id is given, it cancels only that job.
func (n *Node) Cancel(id string) {
	if j := n.lastJob(); j != nil && (id == "" || id == j.ID) {
		j.cancel()
		<-j.ended
	}
}

// Stop is Cancel for a node that shuts down. No job begins afterwards.
func (n *Node) Stop() {
	n.mu.Lock()
	n.stopped = true
	n.mu.Unlock()
	n.Cancel("")
}
