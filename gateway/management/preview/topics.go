package preview

import (
	"cmp"
	"fmt"

	"github.com/polylog-broker/polylog/gateway/links"
	"github.com/polylog-broker/polylog/gateway/web/api"
	"github.com/polylog-broker/polylog/viewlayer/access"
	"github.com/polylog-broker/polylog/viewlayer/delay"
	"github.com/polylog-broker/polylog/viewlayer/queue"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// Settings returns the effects of replacing a topic with a result of topic.Catalog.Preview.
func Settings(c *api.Call, t, next *topic.Topic, records int64) (effects []api.Effect, _ error) {
	if by := c.Topics.KeepsLess(t, next, c.Defaults); by != nil {
		n, err := c.Forecast().CountSooner(c.Ctx, []*topic.Topic{t}, []*topic.Topic{next})
		if err != nil {
			return nil, err
		}
		if n[0].Records > 0 {
			effects = append(effects, deletion(n[0], by, true))
		}
	}
	if next.Compacts() && !t.Compacts() && records > 1 {
		text := fmt.Sprintf("keeps only the latest of its %d records for each key (cleanup.policy)", records)
		effects = append(effects, api.Effect{Kind: "compacted", Named: true, Text: text})
	}
	locate(effects, t, c.Principal)
	return effects, nil
}

// Vhost returns the effects of deleting a vhost. Only the links of other vhosts are not named.
func Vhost(c *api.Call, runner *links.Runner, name string) (effects []api.Effect, err error) {
	if _, isServed := c.Table.Vhost(name); isServed {
		draft := c.Table.Draft()
		if err := draft.DeleteVhost(c.Ctx, c.By(), name); err != nil {
			return nil, err
		}
		if effects, err = Access(c, runner, draft); err != nil {
			return nil, err
		}
	}
	for i, e := range effects {
		if e.Kind == "link" && e.Vhost == name {
			effects[i].Named, effects[i].Text = true, fmt.Sprintf("the link %q is deleted", e.Name)
		}
	}
	topics, err := c.Topics.List(name)
	if err != nil {
		return nil, err
	}
	all := access.Unrestricted(c.By(), name)
	for _, t := range topics {
		if n := c.Records(t) + c.Queues.ParkedLetters(t); n > 0 && !t.Internal {
			effects = append(effects, deletion(queue.Deletable{Records: n}, nil, true))
			locate(effects[len(effects)-1:], t, all)
		}
	}
	retained, err := c.Sessions.RetainedTopics(all, "")
	if err != nil {
		return nil, err
	}
	var delayed int64
	err = delay.EachWaiting(c.Topics, 0, func(w *delay.Waiting) bool {
		if w.Namespace == name {
			delayed++
		}
		return c.Ctx.Err() == nil
	})
	lose := func(n int64, what string) {
		if n > 0 {
			text := fmt.Sprintf("the vhost %q loses %s", name, api.Counted(n, what))
			effects = append(effects, api.Effect{Kind: "deleted", Vhost: name, Part: what, Messages: n, Named: true, Text: text})
		}
	}
	lose(delayed, "delayed message")
	lose(int64(len(retained)), "retained MQTT message")
	return effects, cmp.Or(err, c.Ctx.Err())
}
