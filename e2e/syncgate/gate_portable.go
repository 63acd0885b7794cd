//go:build !linux || portable

package syncgate

import (
	"errors"
	"time"
)

// Gate does nothing here.
type Gate struct{}

// Open fails, because only Linux has seccomp.
var Open = func() (*Gate, error) {
	return nil, errors.New("syncs can be counted and delayed only on Linux")
}

// Slow does nothing.
func (*Gate) Slow(time.Duration) {}

// Syncs returns 0.
func (*Gate) Syncs(...int) int64 { return 0 }
