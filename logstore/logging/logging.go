// Package logging lets the packages below the gateway write to the operator's log with a level.
//
// Info is for normal events, including the mistakes of clients. Warn is for something that failed
// and is retried, or that dropped messages as configured. Error is for a fault that the operator
// must attend to, such as a full disk, damage, or lost messages.
package logging

import (
	"context"
	"fmt"
	"log/slog"
)

// Logger lets the views name the type. They may not import log/slog, which has a global logger.
type Logger = slog.Logger

// Printer formats lines and gives them a level. The zero value discards them.
type Printer struct {
	logger *Logger
	logf   func(format string, args ...any)
}

// To returns a Printer that writes to logger. If logger is nil, it gives the lines of all levels to
// logf, which may be nil too.
func To(logger *Logger, logf func(format string, args ...any)) Printer { return Printer{logger, logf} }

// Infof logs a normal event.
func (p Printer) Infof(format string, args ...any) { p.printf(slog.LevelInfo, format, args...) }

// Warnf logs a failure that the broker works around.
func (p Printer) Warnf(format string, args ...any) { p.printf(slog.LevelWarn, format, args...) }

// Errorf logs a fault that the operator must attend to.
func (p Printer) Errorf(format string, args ...any) { p.printf(slog.LevelError, format, args...) }

func (p Printer) printf(level slog.Level, format string, args ...any) {
	ctx := context.Background()
	switch {
	case p.logger == nil && p.logf != nil:
		p.logf(format, args...)
	case p.logger != nil && p.logger.Enabled(ctx, level):
		p.logger.Log(ctx, level, fmt.Sprintf(format, args...))
	}
}
