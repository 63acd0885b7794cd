package harness

import (
	"strings"
	"testing"
)

func TestAbortShowsWhereABrokerWas(t *testing.T) {
	t.Parallel()
	b := Start(t, Options{Alone: true})
	stacks, err := b.process().abort()
	if err != nil || !b.Ended() || !strings.Contains(stacks, "server.(*Gateway).Run") {
		t.Errorf("ended: %v, error: %v, printed: %q", b.Ended(), err, stacks)
	}
}
