package api

import (
	"context"
	"errors"
	"net/http"
	"time"

	"github.com/polylog-broker/polylog/internal/printable"
)

// StaleHeader with the value "allow" lets a GET be answered by a node that cannot catch up with its
// cluster. The response then has the header too, with the reason.
const StaleHeader = "Polylog-Stale"

// staleAfter limits how long such a GET waits to catch up. A node needs far longer to detect that
// it has no majority.
const staleAfter = 2 * time.Second

// CatchUp waits until the node has applied all changes that were confirmed before the request. If
// the wait fails and the request allows a stale response, it returns no error.
func (b *Broker) CatchUp(w http.ResponseWriter, r *http.Request) (isStale bool, err error) {
	if r.Method != http.MethodGet || r.Header.Get(StaleHeader) != "allow" {
		return false, b.Store.CatchUp(r.Context())
	}
	ctx, cancel := context.WithTimeout(r.Context(), staleAfter)
	defer cancel()
	if b.Store.CatchUp(ctx) == nil {
		return false, nil
	}
	reason := b.Store.Available()
	if reason == nil {
		reason = errors.New("timed out waiting for the cluster")
	}
	w.Header().Set(StaleHeader, printable.Line(reason.Error()))
	return true, r.Context().Err()
}
