package server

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

func TestAClusterKeepsMemoryForReplication(t *testing.T) {
	t.Parallel()
	for limit, want := range map[int64]int64{128 << 20: 64 << 20, 512 << 20: 256 << 20, 4096 << 20: 3840 << 20} {
		if alone, clustered := clientMemory(limit, false), clientMemory(limit, true); alone != limit || clustered != want {
			t.Errorf("of %d bytes, clients get %d alone and %d in a cluster, want all and %d", limit, alone, clustered, want)
		}
	}
}
