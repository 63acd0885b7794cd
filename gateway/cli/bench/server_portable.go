//go:build !linux || portable

package bench

import "time"

// server represents the broker's processes. It is always nil here, because finding them needs
// Linux's /proc. Results then report 0, which means unknown.
type server struct{}

func watchServer(...string) *server { return nil }

func (*server) processorTime() time.Duration { return 0 }

func (*server) spentSince(time.Duration) float64 { return 0 }

func (*server) memory() int64 { return 0 }

func (*server) written() int64 { return 0 }
