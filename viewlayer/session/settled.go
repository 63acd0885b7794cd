package session

import (
	"errors"
	"slices"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/viewlayer/internal/partition"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// In a topic that is also a queue, a worker may delete a record before the subscribers have read
// it. A subscriber that was connected when the record arrived still gets it by reading the deleted
// record, which stays on the disk until its segment is cleaned.

// hasHoles reports whether settlements may have deleted records of the source.
func (src source) hasHoles() bool {
	if src.of == nil {
		return false
	}
	t := src.of.Latest()
	return t.MayHaveHoles() && !t.Compacts()
}

// withDeleted reports whether the reader wants the record at an offset even if it is deleted.
func (src source) withDeleted(offset int64) bool { return offset >= src.since && src.hasHoles() }

// pageEnd returns the maximum end offset of a page that begins at from.
func (src source) pageEnd(from int64) int64 {
	if from < src.since && src.hasHoles() {
		return src.since
	}
	return maxOffset
}

const maxOffset = 1<<63 - 1

// connectedSince returns the source for a reader that has been connected since an offset.
func (src source) connectedSince(offset int64) source {
	src.since = offset
	return src
}

// fits reports whether a cached page matches what the source's reader would read at an offset.
func (src source) fits(p *page, offset int64) bool {
	return p.withDeleted == src.withDeleted(offset) && p.next <= src.pageEnd(offset)
}

func (d *decoder) load(store *logstore.Store, src source, p *page, bytes int) error {
	if p.withDeleted = src.withDeleted(p.from); p.withDeleted {
		if err := d.reader.LoadWithDeleted(store, src.shard, p.from, bytes); !errors.Is(err, logstore.ErrCleaned) {
			return err
		}
	}
	return d.reader.LoadAt(store, src.shard, p.from, bytes)
}

// holesBetween returns how many deleted messages are missing from a range of an untrimmed page.
func (v *View) holesBetween(sh logstore.Shard, p *page, from, end int64) (n int64) {
	i, _ := slices.BinarySearch(p.foreign, from)
	for entries, foreign := p.since(from), p.foreign[i:]; from < end; {
		read := end
		switch {
		case len(entries) > 0 && (len(foreign) == 0 || entries[0].offset < foreign[0]):
			read, entries = entries[0].offset, entries[1:]
		case len(foreign) > 0:
			read, foreign = foreign[0], foreign[1:]
		}
		n += partition.Removed(v.store, sh, from, min(read, end))
		from = read + 1
	}
	return n
}

// loseHoles reports the deleted records that a cursor has passed in a page of a queue.
func (s *Session) loseHoles(c *cursor, p *page, from int64) {
	if !p.trimmed && c.feed.hasHoles() {
		s.lose(loss{c.feed.topic, s.v.holesBetween(c.feed.shard, p, from, c.next), leftTheLog})
	}
}

func (s *Session) sourceOf(f *flight) source {
	t, _ := s.v.topics.Find(s.id.namespace(), f.name) // without the topic the read fails anyway
	return source{shard: f.shard, topic: f.name, of: t}
}

// noteMiss also counts a loss in the topic's metrics, if a queue's settlements may have caused it.
// Otherwise the cause is retention.
func (v *View) noteMiss(namespace string, l loss, reader func() string) {
	if l.cause != leftTheLog {
		return
	}
	if t, err := v.topics.Find(namespace, l.topic); err == nil && t.MayHaveHoles() {
		v.topics.NoteMiss(t, topic.MissMQTT, l.records, func() string { return "MQTT: " + reader() })
	} else if err == nil {
		v.topics.NoteIncident(topic.IncidentOvertaken, namespace, l.topic, l.records, reader)
	}
}
