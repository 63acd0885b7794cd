package seed

import (
	"context"
	"log/slog"
	"strings"
)

// Logger returns a logger that gives the messages of all levels to a function such as t.Logf.
func Logger(logf func(format string, args ...any)) *slog.Logger { return slog.New(funcHandler(logf)) }

type funcHandler func(format string, args ...any)

func (h funcHandler) Enabled(context.Context, slog.Level) bool { return true }
func (h funcHandler) WithAttrs([]slog.Attr) slog.Handler       { return h }
func (h funcHandler) WithGroup(string) slog.Handler            { return h }

func (h funcHandler) Handle(_ context.Context, r slog.Record) error {
	h(strings.ReplaceAll(r.Message, "%", "%%"))
	return nil
}
