package outboxkafka

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/polylog-broker/polylog/outbox/internal/pause"
)

// The client tries a failed login or a missing topic again without end, and returns no error for
// it. This file finds those reasons for the log.

// lastConnect is a hook that keeps the outcome of the client's last attempt to connect and log in.
type lastConnect struct{ err atomic.Pointer[error] }

func (l *lastConnect) OnBrokerConnect(_ kgo.BrokerMetadata, _ time.Duration, _ net.Conn, err error) {
	if !errors.Is(err, context.Canceled) && !errors.Is(err, kgo.ErrClientClosed) {
		l.err.Store(&err)
	}
}

// failure returns a clause with the reason, or "" if the last attempt has succeeded.
func (l *lastConnect) failure() string {
	if err := l.err.Load(); err != nil && *err != nil {
		return "; connecting: " + (*err).Error()
	}
	return ""
}

// watchTopics warns each minute if the consumer cannot see its topics, until ctx ends.
func watchTopics(ctx context.Context, client *kgo.Client, log *slog.Logger) {
	for ; ctx.Err() == nil; pause.For(ctx, time.Minute) {
		req := kmsg.NewPtrMetadataRequest()
		req.Topics = []kmsg.MetadataRequestTopic{} // nil would ask for all topics
		for _, name := range client.GetConsumeTopics() {
			req.Topics = append(req.Topics, kmsg.MetadataRequestTopic{Topic: &name})
		}
		res, err := req.RequestWith(ctx, client)
		if err != nil {
			if ctx.Err() == nil {
				log.Warn("outbox: the consumer cannot reach the broker or log in", "error", err)
			}
			continue
		}
		for _, t := range res.Topics {
			if err := kerr.ErrorForCode(t.ErrorCode); err != nil && t.Topic != nil {
				log.Warn("outbox: the consumer waits for a topic", "topic", *t.Topic, "error", err)
			}
		}
	}
}
