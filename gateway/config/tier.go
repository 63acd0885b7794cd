package config

import "time"

// Tier configures tiered storage.
type Tier struct {
	URL       string // empty: off
	Default   bool
	LocalTime time.Duration
	ObjectMin int64
	Cache     int64
	Keep      time.Duration

	SnapshotInterval time.Duration // 0: no snapshots

	// These are for a URL that begins with s3://.
	Endpoint, Region     string
	AccessKey, SecretKey string
	Credentials          string
}

// checkTier checks the settings of tiered storage against each other.
func (l *loader) checkTier() {
	l.checkS3()
	if c := l.c; c.Tier.URL == "" && c.Tier.Default {
		c.Warnings = append(c.Warnings, "tier.default has no effect, because tier.url names no bucket")
	}
}
