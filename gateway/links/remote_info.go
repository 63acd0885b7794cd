package links

import (
	"encoding/json"
	"errors"
	"strconv"
	"strings"

	"github.com/polylog-broker/polylog/gateway/links/amqpclient"
	"github.com/polylog-broker/polylog/protocols/amqp/queueinfo"
	"github.com/polylog-broker/polylog/protocols/amqp/wire"
	"github.com/polylog-broker/polylog/viewlayer/message"
)

// queueInfo asks a remote Polylog about a source. hasStart means that the link reads the source by
// offset.
func (s *remoteVhost) queueInfo(queue string, hasStart bool) (info queueinfo.Response, err error) {
	if !s.describes {
		return s.probe(queue, hasStart)
	}
	var b message.TableBuilder
	b.Bool(queueinfo.Argument, true)
	arguments, _ := b.Table() // the table is well formed
	ok, err := ask[*wire.QueueDeclareOk](s, &wire.QueueDeclare{Queue: []byte(queue), Passive: true, Arguments: arguments.Bytes()})
	if err == nil && (json.Unmarshal(ok.Queue, &info) != nil || info.Partitions < 0 || info.Partitions > partitionsMax) {
		err = s.explain(errors.New("the broker's description of the queue is invalid"))
	}
	return info, err
}

// probe replaces queueInfo for releases up to 0.7.0. It parses their error texts, which can no
// longer change.
func (s *remoteVhost) probe(queue string, hasStart bool) (info queueinfo.Response, err error) {
	if !hasStart {
		info.IsStream, err = s.probeStream(queue)
	}
	if hasStart || info.IsStream {
		info.Partitions, err = s.probePartitions(queue)
	}
	return info, err
}

// probeStream detects a stream by requesting an invalid consumer. A stream rejects one of its
// arguments, and any other source rejects another. Simply trying a start offset would turn a
// topic's consumer into a reader.
func (s *remoteVhost) probeStream(queue string) (bool, error) {
	const ofStreams, ofQueues = "x-stream-filter", "x-priority"
	var b message.TableBuilder
	b.Bool(ofStreams, true)
	b.Bool(ofQueues, true)
	arguments, _ := b.Table() // the table is well formed
	why, err := s.refusalOf(queue, arguments)
	return strings.Contains(why, "'"+ofStreams+"'"), err
}

// probePartitions finds a topic's partition count by requesting a partition that cannot exist. It
// returns 0 if the error does not reveal the count.
func (s *remoteVhost) probePartitions(queue string) (int, error) {
	why, err := s.refusalOf(queue, withStart(message.Table{}, func(b *message.TableBuilder) {
		b.OpenTable(argStreamOffset)
		b.Int64("-1", 0)
		b.Close()
	}))
	_, last, _ := strings.Cut(why, "the partitions are 0 to ")
	if n, wrong := strconv.Atoi(last); wrong == nil && n >= 0 && n < partitionsMax {
		return n + 1, nil
	}
	return 0, err
}

// refusalOf returns why the broker refuses a consumer's arguments, or "".
func (s *remoteVhost) refusalOf(queue string, arguments message.Table) (string, error) {
	ch, err := s.anchor.Sibling()
	if err != nil {
		return "", s.explain(err)
	}
	defer ch.Drop()
	if _, err = amqpclient.Call[*wire.BasicQosOk](ch, &wire.BasicQos{PrefetchCount: 1}); err == nil {
		_, err = amqpclient.Call[*wire.BasicConsumeOk](ch, &wire.BasicConsume{Queue: []byte(queue), Arguments: arguments.Bytes()})
	}
	if codeOf(err) == wire.PreconditionFailed {
		return err.Error(), nil
	}
	return "", s.explain(err)
}
