package harness

import (
	"fmt"
	"strconv"
	"strings"
)

// Thin limits what a node sends to the others, and what they send to it, until heal is called.
func (n *Network) Thin(node, kilobits int) (heal func() error, err error) {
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
