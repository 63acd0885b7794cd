package kafka

import (
	"github.com/polylog-broker/polylog/internal/errtype"
	"github.com/polylog-broker/polylog/viewlayer/publish"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// countRefusal counts the records of a rejected batch. A batch that was not parsed counts as one
// record. Full queues and schemas count their refusals themselves.
func (p *produced) countRefusal(err error) {
	if errtype.Is[*publish.OverflowError](err) || errtype.Is[*publish.SchemaError](err) {
		return
	}
	n := int64(1)
	if p.Batch.Len() > 0 {
		n = int64(p.Batch.Count())
	}
	if p.Topic == nil {
		p.call.server.opts.Topics.End(topic.EndRefused, topic.Told, n)
	} else {
		p.Topic.End(topic.EndRefused, topic.Told, n)
	}
}
