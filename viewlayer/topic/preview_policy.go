package topic

import "maps"

// PreviewCaps returns a copy of a topic whose settings include retention caps that are not stored
// yet. A negative cap is none. The result must not be used for writing.
func (c *Catalog) PreviewCaps(t *Topic, d Defaults, millis, bytes int64) *Topic {
	ownMillis, ownBytes := c.retentionOf(t, d)
	capped := *t
	capped.Config = map[string]string{}
	maps.Copy(capped.Config, t.Config)
	if isBelow(millis, ownMillis) {
		capped.Config[ConfigRetentionMillis] = decimal(millis)
	}
	if isBelow(bytes, ownBytes) {
		capped.Config[ConfigRetentionBytes] = decimal(bytes)
	}
	return &capped
}

// KeepsLess names the settings by which next deletes records sooner than t.
func (c *Catalog) KeepsLess(t, next *Topic, d Defaults) (settings []string) {
	// Even retain can keep less of a queue, because retention then goes by timestamps.
	if next.AckPolicy != t.AckPolicy && t.AckPolicy != Delete && (next.AckPolicy != Retain || t.isOrWasQueue()) {
		settings = append(settings, ConfigAckPolicy)
	}
	if next.Deletes() && !t.Deletes() {
		settings = append(settings, ConfigCleanupPolicy)
	}
	millis, bytes := c.retentionOf(t, d)
	nextMillis, nextBytes := c.retentionOf(next, d)
	if isBelow(nextMillis, millis) {
		settings = append(settings, ConfigRetentionMillis)
	}
	if isBelow(nextBytes, bytes) {
		settings = append(settings, ConfigRetentionBytes)
	}
	return settings
}

// isBelow compares two limits, of which a negative one is unlimited.
func isBelow(limit, other int64) bool { return limit >= 0 && (other < 0 || limit < other) }
