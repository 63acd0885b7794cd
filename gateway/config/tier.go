package config

import (
	"path/filepath"
	"time"
)

// Tier configures tiered storage.
type Tier struct {
	URL       string // empty means disabled
	Default   bool
	LocalTime time.Duration
	ObjectMin int64
	DirectMin int64
	Cache     int64
	Keep      time.Duration

	DirectLinger     time.Duration
	SnapshotInterval time.Duration // 0: no snapshots
	IgnoreAdoption   bool

	// These fields apply to a URL that begins with s3://.
	Endpoint, Region     string
	AccessKey, SecretKey string
	SecretKeyFile        string
	Credentials          string
	Addressing           string
}

// checkTier checks the settings of tiered storage against each other.
func (l *loader) checkTier() {
	if _, _, isS3 := l.c.Tier.S3(); !isS3 && l.c.Tier.URL != "" && liesIn(l.c.Tier.URL, l.c.Data) {
		l.wrong("%s: tier.url lies in the data directory, and would be moved or erased with it; name another directory", l.c.Source("tier.url"))
	}
	l.readTierSecret()
	l.checkS3()
	if c := l.c; c.Tier.URL == "" && c.Tier.Default {
		c.Warnings = append(c.Warnings, "tier.default has no effect, because tier.url is not set")
	}
}

// liesIn reports whether a path equals a directory or is inside it. It compares only the names.
func liesIn(path, dir string) bool {
	path, pathErr := filepath.Abs(path)
	dir, dirErr := filepath.Abs(dir)
	below, err := filepath.Rel(dir, path)
	return pathErr == nil && dirErr == nil && err == nil && filepath.IsLocal(below)
}
