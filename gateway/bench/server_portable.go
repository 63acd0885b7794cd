//go:build !linux || portable

package bench

import "time"

// server is the processes of the broker. It is never made here: the process that listens at an
// address is found in /proc, which only Linux has. Results then have 0 for "not known".
type server struct{}

func watchServer(...string) *server { return nil }

func (*server) processorTime() time.Duration { return 0 }

func (*server) spentSince(time.Duration) float64 { return 0 }

func (*server) memory() int64 { return 0 }

func (*server) written() int64 { return 0 }
