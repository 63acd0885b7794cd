package logstore

import (
	"fmt"
	"testing"

	"github.com/polylog-broker/polylog/logstore/vfs"
)

func TestCountFindsBothEndsOfAPrefix(t *testing.T) {
	t.Parallel()
	s := openMem(t, vfs.NewMem())
	defer mustClose(t, s)
	ops := []Op{Put("b", nil), Put("b/", nil), Put("b/\xff\xff", nil), Put("b0", nil)}
	for i := range 1000 {
		ops = append(ops, Put(fmt.Sprint("b/", i), nil))
	}
	mustCommit(t, s, ops...)
	for prefix, want := range map[string]int{"": 1004, "a": 0, "b/": 1002, "b/1": 111, "b/\xff": 1, "b/x": 0, "c": 0} {
		if got := s.Count(prefix); got != want {
			t.Errorf("%d keys begin with %q, want %d", got, prefix, want)
		}
	}
}
