package links

import (
	"fmt"

	"github.com/polylog-broker/polylog/gateway/web/api"
	"github.com/polylog-broker/polylog/viewlayer/message"
	"github.com/polylog-broker/polylog/viewlayer/policy"
	"github.com/polylog-broker/polylog/viewlayer/stream"
)

// CheckEnds compares a shovel with the local queues and exchanges that it will not declare itself.
// A missing one is only a warning, because an application may declare it later.
func CheckEnds(c *api.Call, p policy.Parameter) (warnings []string, err error) {
	planned, _, err := parse(p)
	if p.Component != Shovel || err != nil {
		return nil, nil
	}
	for _, e := range []end{planned.from, planned.to} {
		u := e.uris[0]
		if u.address != "" {
			continue
		}
		principal, err := c.Caller.Enter(u.vhost)
		if err != nil {
			return nil, err
		}
		s, exists := &local{Broker: c.Broker, at: u, principal: principal}, true
		if name := orEmpty(e.exchange); name != "" {
			exists, err = s.hasExchange(c.Ctx, name)
		} else if e.queue != "" && e.isPredeclared {
			exists, err = s.hasQueue(c.Ctx, e.queue)
		}
		switch {
		case err != nil:
			warnings = append(warnings, "the link waits: "+err.Error())
		case !exists:
			warnings = append(warnings, fmt.Sprintf("the link waits until the %s exists", e.describe()))
		case e.isPredeclared && hasField(e.consumerArguments, argStreamOffset):
			if q, err := c.Queues.Find(u.vhost, e.queue, ""); err == nil && !q.Streams(e.consumerArguments) {
				return nil, api.BadRequest("'%s' is a queue, but -start and %s require a stream or a topic", e.queue, argStreamOffset)
			}
		}
	}
	return warnings, nil
}

// IsStart reports whether a string is a valid value of x-stream-offset.
func IsStart(text string) bool {
	arguments := withStart(message.Table{}, func(b *message.TableBuilder) { b.Text(argStreamOffset, text) })
	start, has := arguments.Get(argStreamOffset)
	_, err := stream.ParseStart(start, 1, 0)
	return has && err == nil
}
