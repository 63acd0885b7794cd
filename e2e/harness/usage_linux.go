//go:build linux && !portable

package harness

import (
	"errors"
	"time"

	"github.com/prometheus/procfs"
)

// Usage reads the usage of the running broker from /proc.
func (b *Broker) Usage() (Usage, error) {
	p, err := procfs.NewProc(b.Pid())
	if err != nil {
		return Usage{}, err
	}
	stat, statErr := p.Stat()
	status, err := p.NewStatus()
	processor := time.Duration(stat.CPUTime() * float64(time.Second))
	return Usage{processor, int64(status.VmRSS), int64(status.VmHWM)}, errors.Join(statErr, err)
}
