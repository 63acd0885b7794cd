package access

import (
	"sync"
	"time"
)

// watches holds the principals' callbacks, by stripe.
type watches struct {
	mu       sync.Mutex
	byStripe [stripes]map[*watch]struct{}
}

type watch struct {
	changed func()
	expiry  *time.Timer // nil without a token
	stopped bool
}

// Watch calls changed whenever the principal's permissions may have changed, and when its token
// expires. The owner must then end the connection if Err is not nil, and otherwise recheck its
// ongoing operations. A change before Watch returns may not be reported, so the owner also checks
// once after the call.
//
// The callback runs on any goroutine that uses the table, perhaps shortly after stop. It must
// not block, or take a lock that is held during calls of the table.
func (p *Principal) Watch(changed func()) (stop func()) {
	if p.table == nil {
		return func() {}
	}
	leaveAccount := func() {}
	if p.account != nil {
		leaveAccount = p.account.Watch(changed)
	}
	all, w := &p.table.watches, &watch{changed: changed}
	all.mu.Lock()
	defer all.mu.Unlock()
	if all.byStripe[p.stripe] == nil {
		all.byStripe[p.stripe] = map[*watch]struct{}{}
	}
	all.byStripe[p.stripe][w] = struct{}{}
	if p.id.Kind() == TokenIdentity {
		p.awaitExpiry(w)
	}
	return func() {
		leaveAccount()
		all.mu.Lock()
		defer all.mu.Unlock()
		w.stopped = true
		if w.expiry != nil {
			w.expiry.Stop()
		}
		delete(all.byStripe[p.stripe], w)
		if len(all.byStripe[p.stripe]) == 0 {
			all.byStripe[p.stripe] = nil // a map keeps the memory of its largest size
		}
	}
}

// Generation returns a number that rises with every change of a user or a grant.
func (t *Table) Generation() uint64 { return t.shared.Load() + t.generations[everyChange].Load() }

// awaitExpiry sets the timer of a token. It sets it again if the clock was set back meanwhile. The
// caller holds the lock of the watches.
func (p *Principal) awaitExpiry(w *watch) {
	t, expires := p.table, p.id.Token.Expires
	w.expiry = t.opts.AfterFunc(expires.Sub(t.opts.Now()), func() {
		if !t.opts.Now().Before(expires) {
			w.changed()
			return
		}
		t.watches.mu.Lock()
		defer t.watches.mu.Unlock()
		if !w.stopped {
			p.awaitExpiry(w)
		}
	})
}

// tell calls the callbacks of the stripes that have changed.
func (all *watches) tell(changed map[int]bool) {
	if len(changed) == 0 {
		return
	}
	var reported []*watch
	all.mu.Lock()
	for stripe, watches := range &all.byStripe {
		if len(watches) > 0 && (changed[allStripes] || changed[stripe]) {
			for w := range watches {
				reported = append(reported, w)
			}
		}
	}
	all.mu.Unlock()
	for _, w := range reported {
		w.changed()
	}
}
