package polylog

import (
	"github.com/polylog-broker/polylog/gateway/tiering"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

const noBucket = "the broker has no tier.url"

// Remote says which part of a topic is in the bucket.
type Remote struct {
	Records    int64 `json:"records"`
	Bytes      int64 `json:"bytes"`
	Objects    int   `json:"objects"` // number of objects that hold live records
	LocalBytes int64 `json:"local_bytes"`
	// StaysLocal explains why no records are offloaded although the topic enables tiering.
	StaysLocal string `json:"stays_local,omitempty"`
	// PackedBytes is the part of Bytes that is in packs, and not yet in objects.
	PackedBytes int64 `json:"packed_bytes,omitempty"`
	// NotDirect says why large writes go through the log although the topic enables direct writes.
	NotDirect string `json:"not_direct,omitempty"`
}

// remoteOf describes a topic's records in the bucket. It returns nil for a topic that does not use
// the bucket.
func (c *call) remoteOf(t *topic.Topic) (*Remote, error) {
	moves, reason := t.Tiering(c.Defaults)
	r := &Remote{StaysLocal: reason, NotDirect: c.whyNotDirect(t)}
	if moves && c.Store.Bucket() == nil {
		r.StaysLocal = noBucket
	}
	for _, sh := range t.Shards {
		totals := c.Store.CountObjects(sh)
		records, _ := c.Store.LiveBetween(sh, 0, c.Store.Floor(sh)) // 0 if the topic was just deleted
		packed, bytes := tiering.CountPacked(c.Ctx, c.Store, sh)
		r.Objects, r.Records = r.Objects+totals.Live, r.Records+records+packed
		r.Bytes, r.PackedBytes = r.Bytes+totals.LiveBytes+bytes, r.PackedBytes+bytes
	}
	if !moves && *r == (Remote{}) {
		return nil, nil
	}
	var err error
	r.LocalBytes, err = c.localBytes(t)
	return r, err
}

// whyNotDirect explains why writes are not direct. It omits the bucket's error, which only users
// with the monitoring tag may see.
func (c *call) whyNotDirect(t *topic.Topic) string {
	switch {
	case !t.WritesDirect():
		return t.DirectBlocker()
	case c.Stats.Tier == nil:
		return noBucket
	case c.Stats.Tier.Owner.Status().NotOwner:
		return "the broker does not own the bucket"
	case tiering.DirectFailure(c.Store, c.Stats.Tier.Owner) != nil:
		return "this node may not or cannot upload; see 'polylog tier status'"
	}
	return ""
}
