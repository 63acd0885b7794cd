package history

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/polylog-broker/polylog/gateway/config"
)

// A script is a text of steps, so that a person can read, change and repeat it:
//
//	for 1m                 how long the clients work at least
//	overtake               goroutines are overtaken
//	steady                 workers stay long and seldom requeue, so that a cluster deals to them
//	lossy                  some connections of clients lose packets, so that requests come late
//	flaky                  beside a direct flow, many uploads to the bucket fail
//	bulk                   many messages are large, so that segments fill and are used again
//	syncs 10ms             each sync takes that much longer, so more happens before it ends
//	transient              most AMQP and STOMP messages are transient; see unsynced_test.go
//	outside                three nodes use one NATS server on a host of its own, which never fails
//	external               an unreliable HTTP service checks the password of the user ann
//	set KEY=VALUE          a setting of all nodes
//	queue a; topic b       the flows
//	with a ttl             a feature of a flow
//	write a mqtt [ann]     a client that writes, as guest or as a user with few rights
//	read a share [ann]     a client that reads
//	12s+4s kill leader     a fault or a command: when it begins, how long it lasts, and its target
//	3s+2s name             a scene, which uses a name of its own; see scenes_test.go
//	16s+0s calm            later faults wait until the cluster has healed
//	end a moved            how a queue ends, after the faults; see ending_test.go
//
// Every part of a script is a script too. A step that does not fit the rest is ignored, and the
// log says so. The rules do not know what a setting changes, so some settings break them.
type script []step

type step struct {
	at, hold time.Duration // of a fault
	verb     string
	args     []string
}

// arity is the least and the most number of words that follow a verb other than a fault's.
var arity = map[string][2]int{
	"for": {1, 1}, "overtake": {0, 0}, "steady": {0, 0}, "lossy": {0, 0}, "flaky": {0, 0}, "bulk": {0, 0}, "syncs": {1, 1}, "set": {1, 1},
	"external": {0, 0}, "outside": {0, 0}, "queue": {1, 1}, "topic": {1, 1}, "with": {2, 2}, "write": {2, 3}, "read": {2, 3}, "end": {2, 2},
	"transient": {0, 0},
}

func (s step) isFault() bool {
	_, is := faults[s.verb]
	return is
}

func (s step) isFlow() bool { return s.verb == "queue" || s.verb == "topic" }

// arg returns a word after the verb, or "".
func (s step) arg(i int) string {
	if i < len(s.args) {
		return s.args[i]
	}
	return ""
}

func (s step) String() string {
	text := strings.Join(append([]string{s.verb}, s.args...), " ")
	if s.isFault() {
		return fmt.Sprintf("%v+%v %s", s.at, s.hold, text)
	}
	return text
}

func (s script) String() string {
	var texts []string
	for _, st := range s {
		texts = append(texts, st.String())
	}
	return strings.Join(texts, "; ")
}

// all returns the steps with one of some verbs.
func (s script) all(verbs ...string) script {
	return slices.DeleteFunc(slices.Clone(s), func(st step) bool { return !slices.Contains(verbs, st.verb) })
}

func (s script) has(verbs ...string) bool {
	return slices.ContainsFunc(s, func(st step) bool { return slices.Contains(verbs, st.verb) })
}

func (s script) length() time.Duration { return s.duration("for") }

// duration returns the time that the step with this verb names, or 0.
func (s script) duration(verb string) (d time.Duration) {
	for _, st := range s.all(verb) {
		d, _ = time.ParseDuration(st.arg(0)) // parseStep has checked it
	}
	return d
}

func parseScript(text string) (s script, err error) {
	for part := range strings.SplitSeq(text, ";") {
		if words := strings.Fields(part); len(words) > 0 {
			st, err := parseStep(words)
			if err != nil {
				return nil, fmt.Errorf("the step %q: %w", strings.TrimSpace(part), err)
			}
			if slices.ContainsFunc(s.all("queue", "topic"), func(other step) bool { return st.isFlow() && other.arg(0) == st.arg(0) }) {
				return nil, fmt.Errorf("there are two flows %s", st.arg(0))
			}
			s = append(s, st)
		}
	}
	s.sort()
	return s, nil
}

// sort puts the faults in the order of their beginnings.
func (s script) sort() {
	slices.SortStableFunc(s, func(a, b step) int { return cmp.Compare(a.at, b.at) })
}

// longest returns a time within which all faults of the script are over.
func (s script) longest() time.Duration {
	d := s.length()
	for _, st := range s {
		d = max(d, st.at+st.hold)
	}
	return d
}

func parseStep(words []string) (s step, err error) {
	at, hold, isTimed := strings.Cut(words[0], "+")
	if isTimed && len(words) > 1 {
		var errs [2]error
		s.at, errs[0] = time.ParseDuration(at)
		s.hold, errs[1] = time.ParseDuration(hold)
		if s.verb, s.args = words[1], words[2:]; !s.isFault() {
			return s, unknown("fault", faults)
		}
		return s, cmp.Or(errs[0], errs[1], s.checkFault())
	}
	s.verb, s.args = words[0], words[1:]
	n, known := arity[s.verb]
	switch {
	case !known:
		return s, fmt.Errorf("%w; a fault is like 12s+4s kill n1", unknown("verb", arity))
	case len(s.args) < n[0] || len(s.args) > n[1]:
		return s, fmt.Errorf("it has %d words after its verb", len(s.args))
	case s.verb == "for", s.verb == "syncs":
		if d, bad := time.ParseDuration(s.arg(0)); bad != nil || d < 0 {
			err = cmp.Or(bad, errNegative)
		}
	case s.isFlow() && !isLetter(strings.TrimPrefix(s.arg(0), subscriptionPrefix)):
		err = errors.New("the name of a flow is one small letter, which may follow " + subscriptionPrefix)
	case s.verb == "set":
		key, value, _ := strings.Cut(s.arg(0), "=")
		_, err = config.Load("", nil, []config.Override{{Key: key, Value: value, From: "the step"}})
	case s.verb == "with" && features[s.arg(1)].declare == nil:
		err = unknown("feature", features)
	case s.verb == "write" && writers[s.arg(1)].visit == nil:
		err = unknown("writer", writers)
	case s.verb == "read" && readers[s.arg(1)].visit == nil:
		err = unknown("reader", readers)
	case s.verb == "end" && endings[s.arg(1)] == nil:
		err = unknown("ending", endings)
	case s.arg(2) != "" && s.arg(2) != restricted:
		err = errors.New("the only user with a name is " + restricted)
	}
	return s, err
}

// nodeNames are the words by which a fault names its node. cues_test.go explains the last ones.
var nodeNames = append([]string{"n1", "n2", "n3", "leader", "order"}, cueNames...)

var errNegative = errors.New("a time is negative")

func (s step) checkFault() error {
	switch f := faults[s.verb]; {
	case s.at < 0 || s.hold < 0:
		return errNegative
	case f.onNode != nil && (len(s.args) != 1 || s.arg(0) != cuePack && !slices.Contains(nodeNames, s.arg(0))):
		return fmt.Errorf("its node is none of %s, %s", strings.Join(nodeNames, ", "), cuePack)
	case f.onFlow != nil && len(s.args) != 1, (f.onAll != nil || f.scene != nil) && len(s.args) != 0:
		return fmt.Errorf("it has %d words after its verb", len(s.args))
	}
	return nil
}

func unknown[T any](what string, table map[string]T) error {
	return fmt.Errorf("its %s is none of %s", what, strings.Join(names(table), ", "))
}

func isLetter(name string) bool { return len(name) == 1 && "a" <= name && name <= "z" }
