// Package logging provides levelled logging for the packages below the gateway.
//
// Use Info for normal events, including client errors. Use Warn for failures that are retried, and
// for messages dropped as configured. Use Error for faults that need an operator, such as a full
// disk, corruption or message loss. A line that reports logstore.ErrClosed gets the level Debug,
// because background work may still be running when a clean shutdown closes the store.
package logging

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"

	"github.com/polylog-broker/polylog/logstore/internal/closed"
)

// Logger is an alias for the view layer, which must not import log/slog because of its global
// logger.
type Logger = slog.Logger

// Printer formats lines and gives them a level. The zero value discards them.
type Printer struct{ logger *Logger }

// To returns a Printer that writes to logger, which may be nil.
func To(logger *Logger) Printer { return Printer{logger} }

// Infof logs a normal event.
func (p Printer) Infof(format string, args ...any) { p.printf(slog.LevelInfo, format, args...) }

// Warnf logs a failure that the broker works around.
func (p Printer) Warnf(format string, args ...any) { p.printf(slog.LevelWarn, format, args...) }

// Errorf logs a fault that the operator must attend to.
func (p Printer) Errorf(format string, args ...any) { p.printf(slog.LevelError, format, args...) }

func (p Printer) printf(level slog.Level, format string, args ...any) {
	ctx := context.Background()
	for _, arg := range args {
		if err, ok := arg.(error); ok && isOnlyClosed(err) {
			level = slog.LevelDebug
		}
	}
	if p.logger != nil && p.logger.Enabled(ctx, level) {
		p.logger.Log(ctx, level, fmt.Sprintf(format, args...))
	}
}

// isOnlyClosed reports whether a closed store is the only cause of an error.
func isOnlyClosed(err error) bool {
	if joined, ok := err.(interface{ Unwrap() []error }); ok {
		return !slices.ContainsFunc(joined.Unwrap(), func(err error) bool { return !isOnlyClosed(err) })
	}
	return err == closed.Err || err != nil && isOnlyClosed(errors.Unwrap(err))
}
