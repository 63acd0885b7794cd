package tiering

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/polylog-broker/polylog/gateway/tiering/s3"
	"github.com/polylog-broker/polylog/logstore/bucket"
	"github.com/polylog-broker/polylog/viewlayer/tier"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// Node is one node's access to the bucket. It is safe for concurrent use.
type Node struct {
	Name             string
	URL              string
	SnapshotInterval time.Duration
	Owner            *tier.Owner
	Topics           *topic.Catalog
	Now              func() time.Time
	Bucket           bucket.Bucket

	mu      sync.Mutex
	job     *job // the most recently started job
	stopped bool
}

// These are the roles that a broker can have for its bucket.
const (
	RoleOwner   = "owner"
	RoleCopy    = "copy"
	RoleUnknown = "unknown"
)

type Status struct {
	URL       string `json:"url"`
	ClusterID string `json:"cluster_id"`
	Role      string `json:"role"`
	Round     uint64 `json:"round"`
	Problem   string `json:"problem,omitempty"` // why the broker is not the bucket's owner
	// RequestProblem is the first failure among requests of all kinds that the role needs.
	RequestProblem string `json:"request_problem,omitempty"`
	Versioned      bool   `json:"versioned,omitempty"` // the bucket keeps deleted objects as versions

	Objects        int   `json:"objects"` // objects that hold live records
	Bytes          int64 `json:"bytes"`
	DeadObjects    int   `json:"dead_objects"`
	UnsweptObjects int   `json:"unswept_objects"` // dead objects that the manifest still lists
	MissingObjects int   `json:"missing_objects"`
	PackedBytes    int64 `json:"packed_bytes,omitempty"` // size of the live records in packs

	// These fields are collected from all responding nodes. WaitingBytes is absent if the leader does
	// not respond.
	WaitingBytes  *int64 `json:"waiting_bytes,omitempty"`
	UploadProblem string `json:"upload_problem,omitempty"`
	DirectProblem string `json:"direct_problem,omitempty"` // why direct writes go through the log

	SnapshotIntervalMillis int64         `json:"snapshot_interval_ms"` // 0 means that no snapshots are taken
	Snapshot               *SnapshotInfo `json:"snapshot,omitempty"`
}

// Adopted is the answer to `polylog tier adopt` if the bucket has newer data than the broker.
type Adopted struct {
	Warning string `json:"warning"`
}

type SnapshotInfo struct {
	Time      int64 `json:"time"`
	AgeMillis int64 `json:"age_ms"`
	Bytes     int64 `json:"bytes"`
}

func (n *Node) snapshotInfo(at time.Time, bytes int64) *SnapshotInfo {
	return &SnapshotInfo{at.UnixMilli(), max(n.Now().Sub(at).Milliseconds(), 0), bytes}
}

// Status asks the bucket who owns it, tries each kind of request, and adds what this node knows.
func (n *Node) Status(ctx context.Context) Status {
	trouble := n.Owner.Look(ctx)
	known, totals := n.Owner.Status(), n.Owner.Totals()
	s := Status{
		URL: n.URL, ClusterID: known.Cluster, Role: RoleOwner, Round: known.Round,
		Objects: totals.Live, Bytes: totals.Size, DeadObjects: known.DeadObjects + totals.Dead, UnsweptObjects: totals.Dead,
		MissingObjects: known.Missing, PackedBytes: n.packedBytes(ctx), SnapshotIntervalMillis: n.SnapshotInterval.Milliseconds(),
	}
	if trouble != nil {
		s.Role, s.Problem = RoleUnknown, trouble.Error()
	}
	if errors.Is(trouble, tier.ErrNotOwner) {
		s.Role = RoleCopy
	}
	if s.Role != RoleUnknown {
		if err := n.Owner.Try(ctx, n.Name, s.Role == RoleOwner); err != nil {
			s.RequestProblem = err.Error()
		}
	}
	if b, is := n.Bucket.(*s3.Bucket); is {
		s.Versioned = b.KeepsVersions()
	}
	if !known.SnapshotTime.IsZero() {
		s.Snapshot = n.snapshotInfo(known.SnapshotTime, known.SnapshotBytes)
	}
	return s
}
