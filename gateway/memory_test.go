package gateway

import (
	"testing"

	"github.com/KimMachineGun/automemlimit/memlimit"

	"github.com/polylog-broker/polylog/gateway/config"
)

func TestDefaultMemoryFollowsMachineAndContainer(t *testing.T) {
	t.Parallel()
	machine := memlimit.Limit(6 << 30)
	none := func() (uint64, error) { return 0, memlimit.ErrNoLimit }
	for name, c := range map[string]struct {
		machine, container memlimit.Provider
		want               int64
	}{
		"no container":      {machine, none, 4 << 30},
		"smaller container": {machine, memlimit.Limit(768 << 20), 512 << 20},
		"larger container":  {machine, memlimit.Limit(1 << 62), 4 << 30},
		"tiny container":    {machine, memlimit.Limit(32 << 20), config.MemoryMin},
		"nothing is told":   {none, none, memoryUnknown},
	} {
		if got := defaultMemory(c.machine, c.container); got != c.want {
			t.Errorf("%s: %d bytes, want %d", name, got, c.want)
		}
	}
}
