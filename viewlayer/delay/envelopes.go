package delay

import (
	"slices"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/record"
	"github.com/polylog-broker/polylog/viewlayer/publish"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// Shards returns the shards that hold envelopes, in the order of their creation. It serves a reader
// that must be able to pause and resume. The scheduler mostly moves an envelope to a newer shard,
// so such a reader seldom misses one.
func Shards(s *logstore.Store) (all []logstore.Shard, err error) {
	inbox, exists := publish.FindInbox(s)
	if !exists {
		return nil, nil
	}
	all = append(all, inbox)
	for _, sh := range heldShards(s) {
		all = append(all, sh)
	}
	b, err := nextBucket(s, 0)
	for ; err == nil && b.start != never; b, err = nextBucket(s, b.start+1) {
		all = append(all, b.shard)
	}
	slices.Sort(all)
	return all, err
}

// OpenEnvelope returns the message in a record of one of the Shards. due is the record's timestamp.
func OpenEnvelope(topics *topic.Catalog, envelope record.Record, due int64) *Waiting {
	return (&lister{topics: topics}).open(envelope, due, 0)
}
