package server

import (
	"context"
	"encoding/json"
	"net"
	"net/http"
	"strings"
	"time"

	"go.uber.org/zap"
	"go.uber.org/zap/zapcore"

	"github.com/polylog-broker/polylog/internal/printable"
	"github.com/polylog-broker/polylog/viewlayer/audit"
)

const (
	// auditStep is the interval between summaries of repeated events.
	auditStep = time.Minute
	// auditDetailsMax keeps a line below the 16 KiB at which container runtimes split it.
	auditDetailsMax = 4 << 10
)

// writeAudit writes to the logger's core directly, so that log.level does not apply.
func (g *Gateway) writeAudit(e audit.Event, count int) {
	fields := []zap.Field{
		zap.String("node", g.opts.Config.Node), zap.String("user", e.User), zap.String("address", e.Address), zap.String("protocol", e.Protocol),
		zap.String("vhost", e.Vhost), zap.String("action", e.Action), zap.String("object", e.Object), zap.String("outcome", string(e.Outcome)),
		zap.Int("count", count),
	}
	if raw, err := json.Marshal(e.Details); err == nil && len(e.Details) > 0 {
		text := strings.ToValidUTF8(string(raw), "\uFFFD") // details may hold a client's JSON
		var details any = json.RawMessage(text)
		if len(text) > auditDetailsMax {
			details = audit.Details{"truncated": printable.Shorten(text, auditDetailsMax)}
		}
		fields = append(fields, zap.Reflect("details", details))
	}
	entry := zapcore.Entry{Level: zapcore.InfoLevel, Time: g.now(), LoggerName: "audit", Message: "audit"}
	_ = g.log.Core().Write(entry, fields) // there is no other place to report a failure
}

func (g *Gateway) flushAudit(context.Context) (time.Duration, error) {
	g.audit.Flush()
	return auditStep, nil
}

// asTask returns a context whose changes are attributed to a task of the broker.
func (g *Gateway) asTask(ctx context.Context, name string) context.Context {
	return audit.Trail{Log: g.audit, Actor: audit.Actor{User: name, Protocol: audit.Broker}}.Attach(ctx)
}

// trailOf returns the audit trail of a request. If the request authenticated with a secret, user is
// the name of that setting.
func (g *Gateway) trailOf(r *http.Request, user string) audit.Trail {
	host, _, _ := net.SplitHostPort(r.RemoteAddr)
	return audit.Trail{Log: g.audit, Actor: audit.Actor{User: user, Address: host, Protocol: audit.HTTP}}
}
