package server

import (
	"context"
	"log/slog"
	"slices"
	"sync"
	"time"

	"go.uber.org/zap"
	"go.uber.org/zap/zapcore"
)

// partLogger returns the logger for a package below the gateway. It limits the lines per second, so
// that a client cannot fill the disk with them. Each level has its own limit, so that client errors
// cannot crowd out an error.
func partLogger(log *zap.Logger, part string) *slog.Logger {
	h := &partHandler{}
	for i := range h.levels {
		h.levels[i] = &throttle{log: log.Named(part), level: zapcore.DebugLevel + zapcore.Level(i), now: time.Now}
	}
	return slog.New(h)
}

// partHandler forwards slog records to zap.
type partHandler struct {
	levels [4]*throttle // debug, info, warn, error
	fields []zap.Field
}

func (h *partHandler) at(level slog.Level) *throttle {
	const step = slog.LevelInfo - slog.LevelDebug
	return h.levels[(min(max(level, slog.LevelDebug), slog.LevelError)-slog.LevelDebug)/step]
}

func (h *partHandler) Enabled(_ context.Context, level slog.Level) bool {
	t := h.at(level)
	return t.log.Core().Enabled(t.level)
}

func (h *partHandler) Handle(_ context.Context, r slog.Record) error {
	fields := slices.Clip(h.fields)
	for a := range r.Attrs {
		fields = append(fields, zap.Any(a.Key, a.Value.Resolve().Any()))
	}
	h.at(r.Level).print(r.Message, fields...)
	return nil
}

func (h *partHandler) WithAttrs(attrs []slog.Attr) slog.Handler {
	fields := slices.Clip(h.fields)
	for _, a := range attrs {
		fields = append(fields, zap.Any(a.Key, a.Value.Resolve().Any()))
	}
	return &partHandler{h.levels, fields}
}

func (h *partHandler) WithGroup(name string) slog.Handler {
	return &partHandler{h.levels, append(slices.Clip(h.fields), zap.Namespace(name))}
}

// linesMax is how many lines per second a package may log at each level.
const linesMax = 50

// throttle suppresses repeated lines, drops the lines over linesMax, and logs how many it dropped.
type throttle struct {
	log   *zap.Logger
	level zapcore.Level
	now   func() time.Time

	mu      sync.Mutex
	repeats repeats
	second  int64
	printed int   // lines logged in the current second
	dropped int64 // lines dropped and not reported yet
}

func (t *throttle) print(line string, fields ...zap.Field) {
	now := t.now()
	second := now.Unix()
	t.mu.Lock()
	folded, due := t.repeats.note(line, now)
	if !due {
		t.mu.Unlock()
		return
	}
	if second != t.second {
		t.second, t.printed = second, 0
	}
	t.printed++
	over, dropped := t.printed > linesMax, t.dropped
	if over {
		t.dropped++
	} else {
		t.dropped = 0
	}
	t.mu.Unlock()
	if over {
		return
	}
	if dropped > 0 {
		t.log.Warn("log lines were dropped by the rate limit", zap.Int64("lines", dropped))
	}
	if folded > 0 {
		fields = append(fields, zap.Int("repeated", folded))
	}
	t.log.Log(t.level, line, fields...)
}
