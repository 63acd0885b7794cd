//go:build !linux || portable

package harness

import (
	"fmt"
	"os/exec"
	"strconv"
	"strings"
	"time"
)

// UsageOf asks ps for the usage of a process.
func UsageOf(pid int) (Usage, error) {
	text, err := exec.Command("ps", "-o", "rss=", "-o", "time=", "-p", strconv.Itoa(pid)).Output()
	if err != nil {
		return Usage{}, fmt.Errorf("running ps: %w", err)
	}
	var kib int64
	var clock string // [hours:]minutes:seconds
	if _, err := fmt.Sscan(string(text), &kib, &clock); err != nil {
		return Usage{}, fmt.Errorf("reading %q of ps: %w", text, err)
	}
	u := Usage{Resident: kib << 10, Peak: kib << 10}
	for part := range strings.SplitSeq(clock, ":") {
		d, err := time.ParseDuration(part + "s")
		if err != nil {
			return Usage{}, fmt.Errorf("reading %q of ps: %w", text, err)
		}
		u.Processor = 60*u.Processor + d
	}
	return u, nil
}
