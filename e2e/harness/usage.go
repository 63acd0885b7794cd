package harness

import "time"

// Usage is what a broker's process has taken of the machine since it started.
type Usage struct {
	Processor time.Duration
	Resident  int64 // bytes of memory, now
	Peak      int64 // the most that were resident; only Linux tells, elsewhere it equals Resident
}

// Usage returns the usage of the running broker.
func (b *Broker) Usage() (Usage, error) { return UsageOf(b.Pid()) }
