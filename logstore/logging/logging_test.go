package logging_test

import (
	"errors"
	"fmt"
	"io"
	"log/slog"
	"strings"
	"testing"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/logging"
)

func TestAClosedStoreIsNotLoggedAsAFailure(t *testing.T) {
	var out strings.Builder
	p := logging.To(slog.New(slog.NewTextHandler(&out, nil)))
	p.Warnf("deleting %s: %v", "a", fmt.Errorf("committing: %w", logstore.ErrClosed))
	if out.Len() > 0 {
		t.Errorf("logged %q", out.String())
	}
	p.Warnf("deleting %s: %v", "a", errors.Join(io.ErrShortWrite, logstore.ErrClosed))
	if !strings.Contains(out.String(), "level=WARN") {
		t.Errorf("logged %q, want a warning", out.String())
	}
}
