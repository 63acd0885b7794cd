package polylog

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/polylog-broker/polylog/gateway/web/httpcall"
	"github.com/polylog-broker/polylog/internal/errtype"
	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/viewlayer/access"
	"github.com/polylog-broker/polylog/viewlayer/group"
	"github.com/polylog-broker/polylog/viewlayer/queue"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

const (
	moveTimeout    = 30 * time.Second
	moveTimeoutMax = 10 * time.Minute
)

// Moved is the answer to move. It has one of the two groups.
type Moved struct {
	Queue     string   `json:"queue"`
	ToGroup   string   `json:"to_group,omitempty"`
	FromGroup string   `json:"from_group,omitempty"`
	DryRun    bool     `json:"dry_run"`
	With      []string `json:"with,omitempty"` // the other queues of the move
	queue.Moved
}

func move(p *httpcall.Parameters) queueAction {
	answer := Moved{ToGroup: p.Text("to-group"), FromGroup: p.Text("from-group"), DryRun: p.IsDryRun()}
	if (answer.ToGroup == "") == (answer.FromGroup == "") {
		p.Refuse("to-group", "or 'from-group' must be given, and not both")
	}
	timeout, err := time.ParseDuration(cmp.Or(p.Text("timeout"), moveTimeout.String()))
	if err != nil || timeout <= 0 || timeout > moveTimeoutMax {
		p.Refuse("timeout", fmt.Sprintf("must be a duration such as 30s, above 0 and at most %v", moveTimeoutMax))
	}
	m := queue.Move{Group: answer.ToGroup + answer.FromGroup, Timeout: timeout, DryRun: answer.DryRun}
	m.Force = p.Choice("force", "true", "false") == "true"
	cut := readCutover(p, m, answer.FromGroup != "")
	if answer.With = p.List("with"); answer.With != nil && answer.ToGroup != "" && cut.Topics == nil {
		p.Refuse("topics", "is needed to move several queues together")
	}
	return func(c *call, q *queue.Queue) (_ any, err error) {
		if err := c.Principal.Allow(access.Read, access.Group(m.Group)); err != nil {
			return nil, err
		}
		if err := c.Store.CatchUp(c.Ctx); err != nil { // permissions depend on what the names currently refer to
			return nil, err
		}
		if cut.With, err = c.findMovable(answer.With); err != nil {
			return nil, err
		}
		t, isBack := q.Topic().Latest(), answer.FromGroup != ""
		queues := append([]*queue.Queue{q}, cut.With...)
		if cut.Topics, err = c.resolveTopics(queues, cut.Topics, isBack); err != nil {
			return nil, err
		}
		if isBack && cut.Topics == nil {
			_, cut.Topics = c.Queues.CutoverOf(t)
		}
		for _, each := range queues {
			if err := c.allowMove(each.Topic().Latest(), cut.Topics, isBack); err != nil {
				return nil, err
			}
		}
		cut.MayName = func(t *topic.Topic) bool { return c.Principal.May(access.Describe, access.Topic(t)) }
		answer.Queue = t.Name
		var ofConsumers []string
		if !isBack {
			if _, err := c.Groups.IsShareGroup(c.Vhost, m.Group); err == nil { // also in a dry run
				return nil, fmt.Errorf("%w; choose another name, or run 'polylog group delete' first", &group.TypeError{Group: m.Group, Type: group.Share})
			}
			if ofConsumers, err = c.checkConsumers(queues, cut); err != nil {
				return nil, err
			}
		}
		switch {
		case (cut.Topics != nil || cut.With != nil) && isBack:
			answer.Moved, err = c.awaitingMembers(&cut.Move, func() (queue.Moved, error) { return q.RollBack(c.Ctx, cut) })
		case cut.Topics != nil:
			if err := c.checkNotMigrating(q, cut); err != nil {
				return nil, err
			}
			answer.Moved, err = q.CutOver(c.Ctx, cut)
		case isBack:
			answer.Moved, err = c.awaitingMembers(&m, func() (queue.Moved, error) { return q.MoveFromGroup(c.Ctx, m) })
		default:
			answer.Moved, err = q.MoveToGroup(c.Ctx, m)
		}
		if errtype.Is[*logstore.UnknownOutcomeError](err) {
			err = fmt.Errorf("%w; the move either completed or had no effect, and can be repeated", err)
		}
		answer.Warnings = slices.Concat(answer.Warnings, ofConsumers, c.routeWarnings(queues, cut.Topics, isBack))
		for i := 0; i < len(queues) && !isBack && err == nil; i++ {
			answer.Warnings = append(answer.Warnings, queues[i].DelayWarnings(cut)...)
		}
		return answer, err
	}
}

// awaitingMembers repeats a rollback while the group has members, and deducts the wait from
// m.Timeout. A client that stops without leaving stays a member until its session expires.
func (c *call) awaitingMembers(m *queue.Move, rollBack func() (queue.Moved, error)) (queue.Moved, error) {
	const pause = 500 * time.Millisecond
	for ; ; m.Timeout -= pause {
		done, err := rollBack()
		if !errtype.Is[*group.NonEmptyGroupError](err) || done.Copied+done.Skipped > 0 {
			return done, err
		}
		if m.DryRun || m.Timeout <= pause {
			return done, fmt.Errorf("%w; if they have stopped, roll back with a -timeout above their session timeout", err)
		}
		select {
		case <-time.After(pause):
		case <-c.Ctx.Done():
			return done, err
		}
	}
}

// findMovable returns a move's additional queues, and checks the route's permissions on them.
func (c *call) findMovable(names []string) (queues []*queue.Queue, _ error) {
	for _, name := range names {
		if err := c.Queues.Allow(c.Principal, access.Take|access.Alter, name); err != nil {
			return nil, err
		}
		q, err := c.Queues.Find(c.Vhost, name, "")
		if err != nil {
			return nil, err
		}
		queues = append(queues, q)
	}
	return queues, nil
}

func readCutover(p *httpcall.Parameters, m queue.Move, isBack bool) queue.Cutover {
	unrouted, unread := p.Choice("unrouted", "skip", "copy"), p.Choice("unread", "keep", "skip", "queued")
	cut := queue.Cutover{
		Move: m, KeepOffsets: p.Choice("keep-offsets", "true", "false") == "true",
		SkipUnrouted: unrouted == "skip", CopyUnrouted: unrouted == "copy",
		KeepUnread: unread == "keep", SkipUnread: unread == "skip", QueuedUnread: unread == "queued",
	}
	if list := p.Text("topics"); list != "" {
		cut.Topics = strings.Split(list, ",")
	}
	switch {
	case slices.Contains(cut.Topics, ""):
		p.Refuse("topics", "must be names separated by commas")
	case cut.KeepOffsets && (isBack || cut.Topics == nil):
		p.Refuse("keep-offsets", "needs 'to-group' and 'topics'")
	case unread != "" && (isBack || cut.Topics == nil || cut.KeepOffsets):
		p.Refuse("unread", "needs 'to-group' and 'topics', without 'keep-offsets'")
	case unrouted != "" && !isBack:
		p.Refuse("unrouted", "needs 'from-group'")
	}
	return cut
}

// allowMove checks the permissions that depend on the kind of move.
func (c *call) allowMove(t *topic.Topic, eventTopics []string, isBack bool) error {
	for _, name := range eventTopics {
		resource := access.TopicNamed(name)
		if listed, err := c.Topics.Find(t.Namespace, name); err == nil {
			resource = access.Topic(listed)
		}
		if err := c.Principal.Allow(access.Read, resource); err != nil {
			return err
		}
		if isBack {
			continue
		}
		// A cutover keeps others from deleting the topic, and from changing some of its settings.
		if err := c.Principal.Allow(access.AlterConfigs, resource); err != nil {
			return err
		}
	}
	switch {
	case isBack && eventTopics != nil: // a rollback copies records into the queue
		return c.Principal.Allow(access.Put, access.Topic(t))
	case isBack && t.MovedTo == "": // this kind of move changes settings
		return c.Principal.Allow(access.AlterConfigs, access.Topic(t))
	}
	return nil
}
