package links

import (
	"encoding/json"
	"errors"

	"github.com/polylog-broker/polylog/protocols/amqp/queueinfo"
	"github.com/polylog-broker/polylog/protocols/amqp/wire"
	"github.com/polylog-broker/polylog/viewlayer/message"
)

// queueInfo asks a remote Polylog about a source.
func (s *remoteVhost) queueInfo(queue string) (info queueinfo.Response, err error) {
	var b message.TableBuilder
	b.Bool(queueinfo.Argument, true)
	arguments, _ := b.Table() // the table is well formed
	ok, err := ask[*wire.QueueDeclareOk](s, &wire.QueueDeclare{Queue: []byte(queue), Passive: true, Arguments: arguments.Bytes()})
	if err == nil && (json.Unmarshal(ok.Queue, &info) != nil || info.Partitions < 0 || info.Partitions > partitionsMax) {
		err = s.explain(errors.New("the broker's description of the queue is invalid"))
	}
	return info, err
}
