package httpserver

import (
	"context"
	"log/slog"
	"strings"
)

// withoutProbes drops the line that net/http logs when a client leaves before its TLS handshake.
// A load balancer's health check does that every few seconds.
type withoutProbes struct{ slog.Handler }

func (h withoutProbes) Handle(ctx context.Context, r slog.Record) error {
	hasLeft := strings.HasSuffix(r.Message, ": EOF") || strings.HasSuffix(r.Message, ": connection reset by peer")
	if hasLeft && strings.HasPrefix(r.Message, "http: TLS handshake error") {
		return nil
	}
	return h.Handler.Handle(ctx, r)
}
