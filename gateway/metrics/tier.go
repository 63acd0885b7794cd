package metrics

import (
	"time"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/bucket"
	"github.com/polylog-broker/polylog/logstore/direct"
)

// Tier holds the metrics of tiered storage.
type Tier struct {
	Requests bucket.Stats
	Reads    logstore.RemoteStats
	Packs    logstore.PackStats
	Written  direct.Tally

	Objects, Bytes, MissingObjects int64
	WaitingBytes                   int64
	Blocked, NotOwner              bool
	// Snapshots means that snapshots are enabled. Before the first snapshot, SnapshotAge counts from
	// startup.
	Snapshots   bool
	SnapshotAge time.Duration
}

// ofTier returns a row that is present while the node has a bucket.
func ofTier(kind Kind, name, help string, read func(t *Tier) int64) row {
	return row{Description{name, help, kind, nil}, func(s *Snapshot, out func(float64, ...string)) {
		if s.Tier != nil {
			out(float64(read(s.Tier)))
		}
	}}
}

var tierRows = []row{
	ofTier(Gauge, "polylog_tier_objects", "Objects in the bucket that have live records, without packs.",
		func(t *Tier) int64 { return t.Objects }),
	ofTier(Gauge, "polylog_tier_bytes", "Size of the objects that have live records.",
		func(t *Tier) int64 { return t.Bytes }),
	ofTier(Gauge, "polylog_tier_missing_objects", "Objects and packs that the last sweep did not find in the bucket.",
		func(t *Tier) int64 { return t.MissingObjects }),
	ofTier(Gauge, "polylog_tier_waiting_bytes", "Bytes that are due for the bucket and that this node has yet to upload.",
		func(t *Tier) int64 { return t.WaitingBytes }),
	ofTier(Gauge, "polylog_tier_uploads_blocked", "1 while this node's last attempt to move or merge records has failed.",
		func(t *Tier) int64 { return one(t.Blocked) }),
	ofTier(Gauge, "polylog_tier_foreign_owner", "1 while another copy of this log owns the bucket, so that this one only reads it.",
		func(t *Tier) int64 { return one(t.NotOwner) }),
	{
		Description{"polylog_tier_snapshot_age_seconds", "Age of the newest snapshot in the bucket, or of the process if there is none. Absent while snapshots are off.", Gauge, nil},
		func(s *Snapshot, out func(float64, ...string)) {
			if s.Tier != nil && s.Tier.Snapshots {
				out(float64(max(s.Tier.SnapshotAge, 0) / time.Second))
			}
		},
	},
	ofTier(Counter, "polylog_tier_requests_total", "Requests to the bucket.",
		func(t *Tier) int64 { return t.Requests.Requests }),
	ofTier(Counter, "polylog_tier_requests_failed_total", "Requests to the bucket that failed or timed out.",
		func(t *Tier) int64 { return t.Requests.Failures }),
	ofTier(Counter, "polylog_tier_reads_failed_total", "Downloads of remote records that were given up, also because an object is lost or damaged.",
		func(t *Tier) int64 { return t.Reads.Failures }),
	ofTier(Counter, "polylog_tier_uploaded_bytes_total", "Bytes sent to the bucket, with snapshots.",
		func(t *Tier) int64 { return t.Requests.UploadedBytes }),
	ofTier(Counter, "polylog_tier_downloaded_bytes_total", "Bytes read from the bucket, with the read-back of each upload.",
		func(t *Tier) int64 { return t.Requests.DownloadedBytes }),
	ofTier(Gauge, "polylog_tier_cache_bytes", "Memory of downloaded records, and of the node's newest packs.",
		func(t *Tier) int64 { return t.Reads.CacheBytes }),
	ofTier(Counter, "polylog_tier_packs_total", "Packs that this node has uploaded for direct topics.",
		func(t *Tier) int64 { return t.Packs.Packs }),
	ofTier(Counter, "polylog_tier_pack_bytes_total", "Bytes of the uploaded packs.",
		func(t *Tier) int64 { return t.Packs.Bytes }),
	ofTier(Counter, "polylog_tier_fallback_bytes_total", "Bytes that were meant for a pack and went through the log.",
		func(t *Tier) int64 { return t.Packs.FallbackBytes }),
	{
		Description{"polylog_tier_direct_bytes_total", "Bytes that clients have sent to direct topics: direct, or the reason why they went through the log.", Counter, []string{"way"}},
		func(s *Snapshot, out func(float64, ...string)) {
			if s.Tier != nil {
				for way, bytes := range s.Tier.Written {
					out(float64(bytes), direct.Way(way).String())
				}
			}
		},
	},
}

var packTimes = histogram{
	Description{"polylog_tier_pack_seconds", "Time of each upload of a pack, also of one that failed, without tier.direct_linger.", Histogram, nil},
	func(s *Snapshot) []distribution {
		if s.Tier == nil {
			return nil
		}
		return []distribution{inSeconds(s.Tier.Packs.UploadTimes)}
	},
}
