package vhostquota

import (
	"errors"
	"fmt"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/budget"
)

// Error means that a request would exceed a quota. Nothing was changed.
type Error struct {
	Vhost    string
	Resource Resource
	Limit    int64
}

func (e *Error) Error() string {
	q := quotaTable[e.Resource]
	return fmt.Sprintf("vhost '%s' would exceed its limit %s (%d); %s, or raise the limit", e.Vhost, q.limit, e.Limit, q.remedy)
}

var errStorage = errors.New("its storage quota is reached")

// Unwrap returns the error of the shared limit that the quota protects. Each protocol therefore
// treats the storage quota like a full disk, and the others like the memory limit.
func (e *Error) Unwrap() error {
	if e.Resource == Bytes {
		return &logstore.DiskFullError{Dir: "vhost " + e.Vhost, Err: errStorage}
	}
	return budget.ErrFull
}
