package polylog

import (
	"math"
	"strconv"
	"time"

	"github.com/polylog-broker/polylog/logstore"
)

// target returns the requested offset in a partition. The result may be outside the partition's
// bounds.
type target func(*call, logstore.Shard) (int64, error)

// parseTarget parses an offset like parseOffset, or a time such as 2026-01-31T08:00:00Z.
func parseTarget(text string) (target, bool) {
	if at, err := time.Parse(time.RFC3339, text); err == nil {
		return atTime(at.UnixMilli()), true
	}
	offset, ok := parseOffset(text)
	return atOffset(offset), ok
}

// parseOffset reads earliest, latest or a number.
func parseOffset(text string) (offset int64, ok bool) {
	switch text {
	case "earliest":
		return 0, true
	case "latest":
		return math.MaxInt64, true
	}
	offset, err := strconv.ParseInt(text, 10, 64)
	return offset, err == nil && offset >= 0
}

// parseTime reads Unix milliseconds, or a time such as 2026-01-31T08:00:00Z.
func parseTime(text string) (millis int64, ok bool) {
	if at, err := time.Parse(time.RFC3339, text); err == nil {
		return at.UnixMilli(), true
	}
	n, err := strconv.ParseUint(text, 10, 62)
	return int64(n), err == nil
}

func atOffset(offset int64) target {
	return func(*call, logstore.Shard) (int64, error) { return offset, nil }
}

// atTime returns a target for the first record that is not older than a time.
func atTime(millis int64) target {
	return func(c *call, sh logstore.Shard) (int64, error) {
		offset, _, found, err := c.Store.OffsetByTime(c.Ctx, sh, millis)
		if !found {
			offset = math.MaxInt64
		}
		return offset, err
	}
}
