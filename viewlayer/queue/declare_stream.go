package queue

import (
	"cmp"
	"math"
	"strconv"

	"github.com/polylog-broker/polylog/viewlayer/message"
	"github.com/polylog-broker/polylog/viewlayer/stream"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// Arguments of a stream's declaration.
const (
	typeStream      = "stream"
	argMaxAge       = "x-max-age"
	argMaxBytes     = "x-max-length-bytes"
	argSegmentBytes = "x-stream-max-segment-size-bytes"
)

// keepAll is the value of a retention setting that removes nothing.
const keepAll = "-1"

func isStreamType(v message.Value) bool {
	text, _ := v.Text()
	return string(text) == typeStream
}

func declaresStream(args message.Table) bool {
	v, _ := args.Get(argType)
	return isStreamType(v)
}

// onlyStreams rejects a stream-only argument on other queue types.
func onlyStreams(a *arguments, name string, _ *rules) {
	a.refuse(name, "it requires x-queue-type stream")
}

// streamConfig checks the arguments of a stream, and returns the settings of its topic.
func (d *Declaration) streamConfig() (map[string]string, error) {
	a := arguments{queue: d.Name, table: d.Arguments}
	config := map[string]string{topic.ConfigRetentionMillis: keepAll, topic.ConfigRetentionBytes: keepAll}
	for _, row := range queueArguments {
		v, ok := a.table.Get(row.name)
		if !ok || v.IsVoid() {
			continue
		}
		switch row.name {
		case argType, argTimeout: // a stream's consumers hold nothing that could time out
		case argMaxAge:
			text, _ := v.Text()
			ms, ok := stream.ParseAge(string(text))
			if !ok || ms == 0 {
				a.refuse(row.name, "it must be a positive number and one of Y, M, D, h, m, s, but is '"+valueText(v)+"'")
			}
			config[topic.ConfigRetentionMillis] = strconv.FormatInt(ms, 10)
		case argMaxBytes:
			n, _ := a.number(row.name, 0, math.MaxInt64)
			config[topic.ConfigRetentionBytes] = strconv.FormatInt(n, 10)
		case argSegmentBytes: // retention removes single batches, so the segment size does not matter
			a.number(row.name, 0, math.MaxInt64)
		default:
			a.refuse(row.name, "streams do not support it")
		}
	}
	return config, a.err
}

// matchesAsStream compares a stream's declaration with a topic that Kafka or MQTT has created. The
// topic must have the limits that the declaration names.
func (d *Declaration) matchesAsStream(t *topic.Topic) error {
	config, err := d.streamConfig()
	if err != nil {
		return err
	}
	for _, limit := range []struct{ argument, setting string }{
		{argMaxAge, topic.ConfigRetentionMillis}, {argMaxBytes, topic.ConfigRetentionBytes},
	} {
		if has, wanted := t.Config[limit.setting], config[limit.setting]; wanted != keepAll && wanted != has {
			prefix := limit.setting + "="
			return &InequivalentError{t.Namespace, t.Name, limit.argument, prefix + cmp.Or(has, "default"), prefix + wanted}
		}
	}
	return nil
}
