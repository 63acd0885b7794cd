package polylog

import (
	"errors"
	"slices"

	"github.com/polylog-broker/polylog/gateway/migration/importapi"
	"github.com/polylog-broker/polylog/gateway/web/api"
	"github.com/polylog-broker/polylog/viewlayer/feed"
	"github.com/polylog-broker/polylog/viewlayer/message"
	"github.com/polylog-broker/polylog/viewlayer/publish"
	"github.com/polylog-broker/polylog/viewlayer/session"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// importMessages appends AMQP messages to a queue, or stores them at their offsets in a stream that
// is being imported. Without messages it only checks the caller's permissions. Each call restarts
// the queue's x-expires.
func (c *call) importMessages() (any, error) {
	in, err := importapi.DecodeMessages(c.Body)
	if err != nil {
		return nil, api.BadRequest("%v", err)
	}
	if err := c.HoldMore(api.ObjectBytes * len(in.Messages)); err != nil {
		return nil, err
	}
	if in.ForTopic && in.Queue == message.BridgeTopic && !c.Parameters.IsDryRun() {
		if err := c.Sessions.CreateBridge(c.Vhost); err != nil {
			return nil, err
		}
	}
	t, err := c.findImported(in.Queue)
	if err != nil {
		return nil, err
	}
	messages, offsets := make([]message.Published, len(in.Messages)), make([]int64, len(in.Messages))
	for i, m := range in.Messages {
		if len(m.Exchange) > 255 || len(m.RoutingKey) > 255 {
			return nil, api.BadRequest("an exchange and a routing key have at most 255 bytes")
		}
		isRefused := len(m.Body) > c.MessageMax && !in.Taken
		if isRefused && i > 0 && in.Token != nil { // a queue accepts the messages before the rejected one
			messages = messages[:i]
			break
		}
		if isRefused {
			return nil, api.BadRequest("a message for '%s' has %d bytes, which is more than amqp.message_max (%d)", t.Name, len(m.Body), c.MessageMax)
		}
		if !in.HasSections {
			m.Properties = message.WithoutSections(m.Properties)
		}
		// The routing key need not name this queue: the message may have come by a CC or BCC header.
		messages[i] = message.Published{
			Exchange: m.Exchange, RoutingKey: m.RoutingKey, Properties: m.Properties, Body: m.Body,
			Addressed: string(m.RoutingKey) != t.Name,
		}
		offsets[i] = m.Offset
	}
	stored, now := len(messages), c.Now().UnixMilli()
	dryRun := c.Parameters.IsDryRun()
	if dryRun && len(messages) > 0 {
		return nil, api.BadRequest("a dry run takes no messages")
	}
	if in.Token == nil {
		im, err := publish.OpenImport(c.Ctx, c.Store, t, 0, in.From)
		if err == nil {
			err = im.StoreAMQP(c.Ctx, messages, offsets, now)
		}
		return importapi.Stored{Messages: stored}, err
	}
	isAdoptable := dryRun && t.Implicit != topic.Explicit // the import has not declared the queue yet
	switch {
	case len(in.Token) != 16:
		return nil, api.BadRequest("a token has 16 bytes")
	case t.IsReadOnly():
		return nil, api.BadRequest("'%s' is an internal topic of the broker", t.Name)
	case t.Owner != "" && !in.ForClient:
		return nil, api.BadRequest("'%s' is an exclusive queue of a client here", t.Name)
	case in.ForClient && feed.IsName(t.Name): // a feed represents its subscribers' private queues
	case in.ForTopic:
	case !t.IsQueue() && !isAdoptable:
		return nil, api.BadRequest("'%s' is a queue at the source, but a stream or topic here, which keeps what is acknowledged; "+
			"delete it here if the queue is to take its name", t.Name)
	}
	if dryRun {
		return importapi.Stored{Abilities: importAbilities}, nil
	}
	expires, err := c.Queues.Renew(c.Ctx, t)
	if err != nil {
		return nil, err
	}
	gate := c.Router.Gate()
	if in.Taken {
		gate = publish.Overfilling(gate)
	}
	answer := importapi.Stored{Abilities: importAbilities, Expires: expires.Milliseconds()}
	var places []int
	selects := in.ForClient || in.ForTopic
	if selects {
		messages, places = c.selectFor(t, messages)
	}
	answer.Messages, err = publish.ImportToQueue(c.Ctx, c.Store, gate, t, [16]byte(in.Token), messages, now)
	if selects {
		answer.Messages = places[min(answer.Messages, len(messages))]
	}
	if err == nil && in.Taken {
		answer.Oversized = slices.ContainsFunc(messages, func(m message.Published) bool { return len(m.Body) > c.MessageMax })
		answer.FreeSpace, err = c.capacityForImport(t)
	}
	return answer, err
}

// selectFor returns the messages that pass the selectors of a queue's or topic's bindings, which
// the source ignores. places holds each selected message's original index, followed by the total
// number of messages.
func (c *call) selectFor(t *topic.Topic, all []message.Published) (selected []message.Published, places []int) {
	selects := c.Router.Selecting(t)
	if t.Name == message.BridgeTopic { // subscriptions have no selectors
		selects = func(m *message.Published) bool { return !session.IsReservedKey(m.RoutingKey) }
	}
	for i := range all {
		if selects(&all[i]) {
			selected, places = append(selected, all[i]), append(places, i)
		}
	}
	return selected, append(places, len(all))
}

// capacityForImport returns how many more messages a queue accepts, or nil if it has no limit.
func (c *call) capacityForImport(t *topic.Topic) (*int64, error) {
	if c.Store.Stats().DiskFull {
		return new(int64), nil
	}
	capacity, isLimited, err := c.Queues.CapacityForImport(c.Ctx, t)
	if !isLimited {
		return nil, err
	}
	return &capacity, err
}

func (c *call) importRetained() (any, error) {
	var messages importapi.Retained
	if err := c.decodeBody(&messages); err != nil {
		return nil, err
	}
	skipped, err := c.Sessions.ImportRetained(c.Principal, messages)
	if errors.Is(err, session.ErrRetained) {
		err = api.BadRequest("%v", err)
	}
	answer := importapi.RetainedStored{Warnings: []string{}}
	for _, why := range skipped {
		answer.Warnings = append(answer.Warnings, why.Error())
		if e, ok := errors.AsType[*session.SkippedError](why); ok {
			answer.Left = append(answer.Left, importapi.Left{Object: importapi.RetainedObject(e.Topic), Reason: e.Err.Error()})
		}
	}
	return answer, err
}
