//go:build linux && !portable

package harness

import (
	"errors"
	"time"

	"github.com/prometheus/procfs"
)

// UsageOf reads the usage of a process from /proc.
func UsageOf(pid int) (Usage, error) {
	p, err := procfs.NewProc(pid)
	if err != nil {
		return Usage{}, err
	}
	stat, statErr := p.Stat()
	status, err := p.NewStatus()
	processor := time.Duration(stat.CPUTime() * float64(time.Second))
	return Usage{processor, int64(status.VmRSS), int64(status.VmHWM)}, errors.Join(statErr, err)
}
