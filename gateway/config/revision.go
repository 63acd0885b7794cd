package config

import (
	"github.com/polylog-broker/polylog/logstore/revision"
)

// pinnedRevision is a revision, or 0 for none.
type pinnedRevision struct{ number }

func pinOf(to *int) pinnedRevision {
	return pinnedRevision{number{to, revision.Oldest, revision.Latest}}
}

func (v pinnedRevision) allowed() string { return orZero(v.number.allowed(), "automatic") }

func (v pinnedRevision) check() error {
	if *v.to == 0 {
		return nil
	}
	return v.number.check()
}
