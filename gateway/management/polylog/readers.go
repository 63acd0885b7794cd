package polylog

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/polylog-broker/polylog/gateway/management/stats"
	"github.com/polylog-broker/polylog/viewlayer/group"
	"github.com/polylog-broker/polylog/viewlayer/message"
	"github.com/polylog-broker/polylog/viewlayer/queue"
	"github.com/polylog-broker/polylog/viewlayer/session"
	"github.com/polylog-broker/polylog/viewlayer/stream"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// groupsShown bounds the groups that are listed for one message.
const groupsShown = 100

// ReaderState is a message's state for one of its topic's readers.
type ReaderState struct {
	Kind  string `json:"kind"`           // queue, group, share group or MQTT
	Name  string `json:"name,omitempty"` // the group's name
	State string `json:"state"`
	// Detail describes the fields below in words. It follows the state and the holder's name.
	Detail string `json:"detail"`

	Holder string `json:"holder,omitempty"`
	Node   string `json:"node,omitempty"`
	stats.HolderConnection
	Since      int64              `json:"since_ms,omitempty"`
	Deliveries uint32             `json:"deliveries,omitempty"` // including the current unacknowledged delivery
	Due        int64              `json:"due_ms,omitempty"`
	Behind     int64              `json:"behind,omitempty"` // number of records that the reader must read before this one
	Sessions   *session.Reception `json:"sessions,omitempty"`
}

// These states of a ReaderState are in addition to those of queue.State.
const (
	stateRead     = "read"
	statePassed   = "passed" // the reader is past the message, but no node knows whether it received the message
	stateUnread   = "not read yet"
	stateRetrying = "retrying"
	stateMoved    = "moved"
	stateUnknown  = "unknown"
)

// readerFinder finds the states of messages during one call. It caches the data that a topic's
// messages share.
type readerFinder struct {
	*call
	byTopic map[topic.ID][]*group.Summary // filled on first use
	topic   *topic.Topic
	layouts map[string][]queue.Layout // the current topic's layouts, by share group; "" is the topic's own queue
	held    []*ReaderState

	question stats.SentQuestion
	passed   []func(*stats.Sent) // callbacks that change a state from passed to read, if the nodes' response confirms it
}

// groupsOf returns a topic's visible groups. It lists the vhost's groups once for each call.
func (f *readerFinder) groupsOf(t *topic.Topic) ([]*group.Summary, error) {
	if f.byTopic == nil {
		all, err := f.groups()
		if err != nil {
			return nil, err
		}
		f.byTopic = map[topic.ID][]*group.Summary{}
		for i := range all {
			for _, id := range f.topicsOf(&all[i]) {
				f.byTopic[id] = append(f.byTopic[id], &all[i])
			}
		}
	}
	return f.byTopic[t.ID], nil
}

func (f *readerFinder) layoutsOf(t *topic.Topic, shareGroup string) (all []queue.Layout, err error) {
	if f.topic != t {
		f.topic, f.layouts = t, map[string][]queue.Layout{}
	}
	if all = f.layouts[shareGroup]; all != nil {
		return all, nil
	}
	if shareGroup == "" {
		all, err = f.Queues.Layouts(f.Ctx, t)
	} else {
		all, err = f.Queues.ShareLayouts(f.Ctx, t, shareGroup)
	}
	f.layouts[shareGroup] = all
	return all, err
}

// isTakenFrom reports whether a topic is used as a queue. A Kafka or MQTT topic is, once an AMQP
// consumer has consumed from it.
func isTakenFrom(t *topic.Topic, layouts []queue.Layout) bool {
	return t.IsQueue() || t.MovedTo != "" || slices.ContainsFunc(layouts, func(l queue.Layout) bool { return l.Cursor > 0 })
}

func (c *call) maySeeSession(client string) bool {
	return c.SeesAll() || c.Principal.HasName(c.Sessions.UserOf(c.Vhost, client))
}

// movedReturns returns how often a message was requeued before it moved to this offset.
func movedReturns(m *stream.Message) uint32 {
	if moved, ok := message.MovedOf(m.Record); ok && moved.First < m.Offset {
		return moved.Acquired
	}
	return 0
}

// of returns the state of a message for each reader that the caller may see. The caller must then
// call finish.
func (f *readerFinder) of(t *topic.Topic, at queue.Position, movedReturns uint32) (all []*ReaderState, err error) {
	layouts, err := f.layoutsOf(t, "")
	if err != nil {
		return nil, err
	}
	if isTakenFrom(t, layouts) {
		s := &ReaderState{Kind: "queue"}
		if err := f.setTaken(s, t, at, &layouts[at.Partition], movedReturns); err != nil {
			return nil, err
		}
		all = append(all, s)
	}
	groups, err := f.groupsOf(t)
	for i := 0; err == nil && i < min(len(groups), groupsShown); i++ {
		var s *ReaderState
		s, err = f.ofGroup(groups[i], t, at, movedReturns)
		all = append(all, s)
	}
	if err != nil {
		return nil, err
	}
	if more := len(groups) - groupsShown; more > 0 {
		all = append(all, &ReaderState{Kind: "group", State: stateUnknown, Detail: fmt.Sprintf(" for %d further groups", more)})
	}
	r, err := f.Sessions.ReceptionOf(f.Ctx, t, t.Shards[at.Partition], at.Offset, f.maySeeSession)
	if r != (session.Reception{}) {
		all = append(all, f.ofSessions(r, t, at))
	}
	return all, err
}

func (f *readerFinder) ofGroup(g *group.Summary, t *topic.Topic, at queue.Position, movedReturns uint32) (*ReaderState, error) {
	s := &ReaderState{Kind: "group", Name: g.Name, State: statePassed}
	if g.Type == group.Share {
		s.Kind = "share group"
		layouts, err := f.layoutsOf(t, g.Name)
		if isGone(err) || err == nil && at.Partition >= len(layouts) {
			s.State, s.Detail = stateUnread, ", the group has not begun with this topic"
			return s, nil
		} else if err != nil {
			return nil, err
		}
		if !queue.Competes(t, g.Name) {
			movedReturns = 0 // those requeues belong to the queue, and not to this reader
		}
		return s, f.setTaken(s, t, at, &layouts[at.Partition], movedReturns)
	}
	committed := f.progress(g, t).Partitions[at.Partition].Committed
	if committed > at.Offset {
		s.Detail = ", committed beyond it, no fetch of it is known"
		i := f.question.AddPartition(group.TopicPartition{Topic: t.ID, Partition: int32(at.Partition)})
		f.passed = append(f.passed, func(sent *stats.Sent) {
			if sent.Partitions[i].HasRead(g.Name, at.Offset) {
				s.State, s.Detail = stateRead, ""
			}
		})
		return s, nil
	}
	s.State = stateUnread
	if committed < 0 {
		s.Detail = ", nothing committed"
	}
	f.setBehind(s, t, at, max(committed, 0))
	if len(g.Members) == 0 {
		s.Detail += ", no member"
	}
	return s, nil
}

// setTaken sets the state of a message in a queue, or in a share group.
func (f *readerFinder) setTaken(s *ReaderState, t *topic.Topic, at queue.Position, layout *queue.Layout, movedReturns uint32) (err error) {
	run, now := layout.At(at.Offset), f.Now().UnixMilli()
	isQueue := s.Name == "" || queue.Competes(t, s.Name)
	s.State, s.Deliveries = string(run.State), max(run.Acquired, movedReturns)
	switch {
	case run.State == queue.StateHeld:
		s.Holder, s.Node, s.Since, s.Deliveries = run.Holder, run.Node, run.Since, s.Deliveries+1
		s.Detail, f.held = " for "+roughly(now-run.Since), append(f.held, s)
	case !isQueue && (run.State == queue.StateDelayed || run.State == queue.StateSettled):
		err = f.setFailed(s, t, at)
	case run.State == queue.StateDelayed:
		s.State = stateRetrying
		err = f.Queues.EachRetry(t, func(r queue.Retry) bool {
			if r.Position == at {
				s.Due, s.Deliveries, s.Detail = r.Due, r.Acquired, " in "+roughly(r.Due-now)
			}
			return r.Position != at
		})
	case run.State == queue.StateSettled:
		s.Deliveries = 0 // the log does not keep the count in this state
	case isQueue && t.MovedTo != "":
		s.State, s.Detail = stateMoved, fmt.Sprintf(" to group %q", t.MovedTo)
	default:
		f.setBehind(s, t, at, layout.Cursor)
		if isQueue && f.Queues.IsPaused(t) {
			s.Detail += ", the queue is paused"
		} else if isQueue && !f.Queues.HasConsumers(t) {
			s.Detail += ", no consumer"
		}
	}
	if s.Deliveries == 1 {
		s.Detail += ", delivered once"
	} else if s.Deliveries > 1 {
		s.Detail += fmt.Sprintf(", delivered %d times", s.Deliveries)
	}
	return err
}

// setFailed refines the state of a share group's record that is delayed or settled.
func (f *readerFinder) setFailed(s *ReaderState, t *topic.Topic, at queue.Position) error {
	r, state, err := f.Queues.FindShareFailure(t, s.Name, at)
	s.Deliveries = r.Acquired
	switch {
	case state == queue.StateDelayed:
		s.State, s.Due, s.Detail = stateRetrying, r.Due, " in "+roughly(r.Due-f.Now().UnixMilli())
	case state != "":
		s.State = string(state)
	case s.State == string(queue.StateDelayed): // the retry has just become due
		s.State = string(queue.StateReady)
	}
	return err
}

// setBehind counts the records from a reader's next offset up to the message.
func (f *readerFinder) setBehind(s *ReaderState, t *topic.Topic, at queue.Position, next int64) {
	s.Behind, _ = f.Store.LiveBetween(t.Shards[at.Partition], min(next, at.Offset), at.Offset) // a deleted topic has none
	if s.Behind > 0 {
		s.Detail += fmt.Sprintf(", %d before it", s.Behind)
	}
}

func (f *readerFinder) ofSessions(r session.Reception, t *topic.Topic, at queue.Position) *ReaderState {
	s := &ReaderState{Kind: "MQTT", State: stateUnknown, Sessions: &r}
	if r.Waiting+r.Unacknowledged+r.Refused > 0 {
		s.State = stateUnread
	} else if r.Past > 0 {
		s.State = statePassed
	}
	if r.Past > 0 {
		i := f.question.AddRecord(t.Shards[at.Partition], at.Offset)
		f.passed = append(f.passed, func(sent *stats.Sent) {
			if r.Sent = sent.Sessions[i]; s.State == statePassed && r.Sent >= r.Past {
				s.State = stateRead
			} else if s.State == statePassed {
				s.Detail += fmt.Sprintf(", %d known to have got it", r.Sent)
			}
		})
	}
	var parts []string
	for _, part := range []struct {
		n    int
		text string
	}{
		{r.Waiting - r.Offline, "waiting"}, {r.Offline, "waiting offline"}, {r.Unacknowledged, "unacknowledged"},
		{r.Refused, "without the right to read it"}, {r.Past, "past it"}, {r.Unsaved, "without a saved position"},
	} {
		if part.n > 0 {
			parts = append(parts, fmt.Sprintf("%d %s", part.n, part.text))
		}
	}
	if r.More {
		parts = append(parts, "more not counted")
	}
	s.Detail = ", sessions: " + strings.Join(parts, ", ")
	return s
}

// finish completes the states with the information that exists only in the nodes' memory.
func (f *readerFinder) finish() {
	f.nameHolders()
	if len(f.passed) > 0 {
		sent := f.AskSent(&f.question)
		for _, decide := range f.passed {
			decide(&sent)
		}
	}
}

// nameHolders adds the connections of all holders that were found, with one request to the cluster.
func (f *readerFinder) nameHolders() {
	holders := make([]stats.Holder, len(f.held))
	for i, s := range f.held {
		holders[i] = stats.Holder{Name: s.Holder, Node: s.Node}
	}
	for i, conn := range f.ConnectionsOf(holders) {
		f.held[i].HolderConnection = conn
	}
}

// roughly formats a number of milliseconds in a suitable unit, as the web UI does.
func roughly(millis int64) string {
	switch d := time.Duration(max(millis, 0)) * time.Millisecond; {
	case d < 90*time.Second:
		return fmt.Sprintf("%.0f s", d.Seconds())
	case d < 90*time.Minute:
		return fmt.Sprintf("%.0f min", d.Minutes())
	case d < 48*time.Hour:
		return fmt.Sprintf("%.0f h", d.Hours())
	default:
		return fmt.Sprintf("%.0f days", d.Hours()/24)
	}
}
