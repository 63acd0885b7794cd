package history

import (
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"sync"
)

// coverage sums up which blocks of the broker the histories have run. The binary must have been
// built with -cover, as scripts/sim.sh does for COVER.
type coverage struct {
	mu      sync.Mutex
	reached map[string]bool // by the block's place and size, as a profile has them
}

var covered = coverage{reached: map[string]bool{}}

// follow returns the flags that make a child write its profile, and a function that adds it.
func (c *coverage) follow(h history) (args []string, add func()) {
	if !*playCover {
		return nil, func() {}
	}
	path := filepath.Join(os.TempDir(), fmt.Sprint(h.seed, ".cover"))
	return []string{"-test.coverprofile=" + path}, func() {
		profile, _ := os.ReadFile(path) // a history that fails writes none
		defer os.Remove(path)
		c.mu.Lock()
		defer c.mu.Unlock()
		for line := range strings.Lines(string(profile)) {
			if at := strings.LastIndexByte(line, ' '); at > 0 && !strings.HasPrefix(line, "mode:") {
				c.reached[line[:at]] = c.reached[line[:at]] || line[at+1] != '0'
			}
		}
	}
}

// keep writes the sum as one profile.
func (c *coverage) keep(out io.Writer) error {
	if !*playCover {
		return nil
	}
	profile := []byte("mode: set\n")
	for _, block := range names(c.reached) {
		profile = fmt.Appendf(profile, "%s %d\n", block, map[bool]int{true: 1}[c.reached[block]])
	}
	path := filepath.Join(*logFolder, "cover.out")
	fmt.Fprintln(out, "The profile for go tool cover is in", path)
	if err := os.MkdirAll(*logFolder, 0o755); err != nil {
		return err
	}
	return os.WriteFile(path, profile, 0o644)
}
