package extauth

import "time"

const (
	// answerBytesMax bounds a set of answers. It has room for about 14,000 usual names.
	answerBytesMax = 4 << 20
	// entryBytes is the memory of an entry without its names.
	entryBytes = 256
)

// entry is an answer and the time at which it was requested. It never changes.
type entry struct {
	Answer
	question Question
	at       time.Time
}

// answers is a bounded set of entries. The zero value is empty.
type answers struct {
	byQuestion map[Question]*entry
	bytes      int
}

func (q Question) size() int { return entryBytes + len(q.Name) + len(q.Key) }

// put adds or replaces an entry, and reports whether that has displaced others. The answer on
// admission always stays.
func (s *answers) put(e *entry) (displaced bool) {
	if s.byQuestion == nil {
		s.byQuestion = map[Question]*entry{}
	}
	if s.byQuestion[e.question] == nil {
		s.bytes += e.question.size()
	}
	for q := range s.byQuestion {
		if s.bytes <= answerBytesMax {
			break
		}
		if q != (Question{}) {
			delete(s.byQuestion, q)
			s.bytes, displaced = s.bytes-q.size(), true
		}
	}
	s.byQuestion[e.question] = e
	return displaced
}
