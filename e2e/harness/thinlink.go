package harness

import (
	"fmt"
	"strconv"
	"strings"

	"github.com/polylog-broker/polylog/e2e/sim"
)

// Thin limits what a node sends to the others, and what they send to it, until heal is called.
func (n *Network) Thin(node, kilobits int) (heal func() error, err error) {
	if sim.Running() {
		n.hosts[node].Throttle(kilobits * 1000 / 8)
		return func() error { n.hosts[node].Throttle(0); return nil }, nil
	}
	both := func(verb, discipline string) error {
		for space, device := range map[string]string{strconv.Itoa(node): "nodes", "hub": "node" + strconv.Itoa(node)} {
			args := fmt.Sprintf("-n %s%s qdisc %s dev %s root %s", n.name, space, verb, device, discipline)
			if err := runQuietly("tc", strings.Fields(args)...); err != nil {
				return err
			}
		}
		return nil
	}
	if err := both("add", fmt.Sprintf("tbf rate %dkbit burst 64k latency 50ms", kilobits)); err != nil {
		return nil, err
	}
	return func() error { return both("del", "") }, nil
}
