//go:build !linux || portable

package harness

import (
	"fmt"
	"os/exec"
	"strconv"
	"strings"
)

// Listening asks lsof for the TCP addresses on which the broker's own process listens.
func (b *Broker) Listening() (addresses []string, err error) {
	text, err := exec.Command("lsof", "-nP", "-a", "-p", strconv.Itoa(b.Pid()), "-iTCP", "-sTCP:LISTEN", "-Fn").Output()
	if err != nil {
		return nil, fmt.Errorf("running lsof: %w", err)
	}
	for line := range strings.Lines(string(text)) {
		if address, is := strings.CutPrefix(strings.TrimSpace(line), "n"); is {
			addresses = append(addresses, address)
		}
	}
	return addresses, nil
}
