package cluster

import "time"

// saturation adds up the time for which a sender's windows hold back large chunks. Small chunks do
// not count, because they wait on purpose, to share a sync. The sender's lock guards it.
type saturation struct {
	since time.Time // zero while nothing is held back
	total time.Duration
}

// noteSaturation is called when the sender has sent all that it may.
func (o *sender) noteSaturation(now time.Time) {
	s := &o.saturation
	if !s.since.IsZero() {
		s.total += now.Sub(s.since)
	}
	s.since = time.Time{}
	if o.quick.bytes >= smallBytes || o.bulk.bytes >= smallBytes {
		s.since = now
	}
}

// saturatedFor returns how long large chunks have been held back in all.
func (o *sender) saturatedFor() time.Duration {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.saturation.total
}
