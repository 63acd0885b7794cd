package polylog

import "github.com/polylog-broker/polylog/viewlayer/topic"

// Remote says which part of a topic is in the bucket.
type Remote struct {
	Records    int64 `json:"records"`
	Bytes      int64 `json:"bytes"`
	Objects    int   `json:"objects"` // that have live records
	LocalBytes int64 `json:"local_bytes"`
	// StaysLocal says why no records move although the topic asks for that.
	StaysLocal string `json:"stays_local,omitempty"`
}

// remoteOf returns nil for a topic that has nothing to do with the bucket.
func (c *call) remoteOf(t *topic.Topic) (*Remote, error) {
	moves, reason := t.Tiering(c.Defaults)
	r := &Remote{StaysLocal: reason}
	if moves && c.Store.Bucket() == nil {
		r.StaysLocal = "the broker has no tier.url"
	}
	for _, sh := range t.Shards {
		totals := c.Store.CountObjects(sh)
		records, _ := c.Store.LiveBetween(sh, 0, c.Store.Floor(sh)) // none, if the topic was just deleted
		r.Objects, r.Records, r.Bytes = r.Objects+totals.Live, r.Records+records, r.Bytes+totals.LiveBytes
	}
	if !moves && reason == "" && r.Objects == 0 {
		return nil, nil
	}
	var err error
	r.LocalBytes, err = c.localBytes(t)
	return r, err
}
