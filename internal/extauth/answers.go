package extauth

import "time"

const (
	// answerBytesMax limits a set of answers to about 14,000 typical names.
	answerBytesMax = 4 << 20
	// entryBytes is the memory of an entry without its names.
	entryBytes = 256
	// These limit the unused answers of one kind that are rechecked. Larger numbers come from unique
	// keys or temporary queues, so they are evicted, and requested again if needed.
	idleKeysMax, idleNamesMax = 32, 256
)

// entry is an answer and the time at which it was requested. Only isUsed changes.
type entry struct {
	Answer
	question Question
	at       time.Time
	isUsed   bool // since it was stored; Account.mu guards it
}

// answers is a bounded set of entries. The zero value is empty.
type answers struct {
	byQuestion map[Question]*entry
	bytes      int
}

func (q Question) size() int { return entryBytes + len(q.Name) + len(q.Key) }

// put adds or replaces an entry, and reports whether it evicted others. The admission answer is
// never evicted.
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

// forgetIdle evicts the unused entries of each kind that has too many, and reports whether it did.
func (s *answers) forgetIdle() (forgot bool) {
	byKind := map[Question][]Question{}
	for q, e := range s.byQuestion {
		if !e.isUsed {
			kind := Question{Permission: q.Permission, Resource: q.Resource}
			byKind[kind] = append(byKind[kind], q)
		}
	}
	for kind, idle := range byKind {
		if len(idle) > idleNamesMax || kind.Resource == Topic && len(idle) > idleKeysMax {
			for _, q := range idle {
				delete(s.byQuestion, q)
				s.bytes, forgot = s.bytes-q.size(), true
			}
		}
	}
	return forgot
}
