package topic

import (
	"math"
	"strconv"
	"strings"
	"time"
)

// Defaults apply to a topic that does not set these values itself. In a queue, retention applies
// only to settled messages.
type Defaults struct {
	Retention       time.Duration // negative means forever
	RetentionBytes  int64         // per partition; negative means no limit
	MaxMessageBytes int64
	DeleteRetention time.Duration
	RemoteStorage   bool          // the default of remote.storage.enable
	LocalTime       time.Duration // the default of local.retention.ms

	// ExpireLastTombstone lets compaction remove a partition's last record, so that its key is erased.
	ExpireLastTombstone bool
}

// StandardDefaults are Kafka's.
var StandardDefaults = Defaults{Retention: 7 * 24 * time.Hour, RetentionBytes: -1, MaxMessageBytes: 1<<20 + 12, DeleteRetention: 24 * time.Hour}

func (d Defaults) retentionMillis() int64 {
	if d.Retention < 0 {
		return -1
	}
	return d.Retention.Milliseconds()
}

// number returns a validated configuration value, or the default if it is not set.
func (t *Topic) number(key string, without int64) int64 {
	if v, ok := t.Config[key]; ok {
		if n, err := strconv.ParseInt(v, 10, 64); err == nil {
			return n
		}
	}
	return without
}

// MaxMessageBytes is the largest batch that may be appended to the topic.
func (t *Topic) MaxMessageBytes(d Defaults) int64 {
	return t.number(ConfigMaxMessageBytes, d.MaxMessageBytes)
}

// LogAppendTime reports whether records get their arrival time as timestamp, instead of the
// producer's.
func (t *Topic) LogAppendTime() bool { return t.Config[ConfigTimestampType] == logAppendTime }

const logAppendTime = "LogAppendTime"

// Timestamps returns the range of timestamps that a producer's records may have at the time now.
// All three are Unix milliseconds.
func (t *Topic) Timestamps(now int64) (earliest, latest int64) {
	earliest, latest = math.MinInt64, math.MaxInt64
	if t.LogAppendTime() {
		return earliest, latest
	}
	if before := t.number(ConfigTimestampBefore, math.MaxInt64); before < math.MaxInt64 {
		earliest = now - before
	}
	if after := t.number(ConfigTimestampAfter, math.MaxInt64); after < math.MaxInt64-now {
		latest = now + after
	}
	return earliest, latest
}

// Compacts reports whether the topic's cleanup policy includes compaction.
func (t *Topic) Compacts() bool { return strings.Contains(t.Config[ConfigCleanupPolicy], "compact") }

// Deletes reports whether the topic's cleanup policy includes retention by age and size.
func (t *Topic) Deletes() bool {
	policy, set := t.Config[ConfigCleanupPolicy]
	return !set || strings.Contains(policy, "delete")
}

// Delays reports whether a Kafka producer can delay the topic's records by a header.
func (t *Topic) Delays() bool {
	if enabled, set := t.Config[configDelay]; set {
		return enabled == "true"
	}
	return t.IsQueue()
}
