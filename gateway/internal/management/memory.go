package management

import (
	"bytes"
	"io"
	"net/http"
	"sync"
	"time"

	"github.com/polylog-broker/polylog/logstore/budget"
)

// objectBytes is about the memory of a decoded JSON object, beside its text.
const objectBytes = 256

// heldBody is a request's body that counts in the memory budget until the request is answered.
type heldBody struct {
	io.ReadCloser
	account *budget.Account
	bytes   int
}

// holdBody waits until the budget has room for the body and its copies. It trusts the announced
// length, so it is for administrators only. A client that stalls while others wait is disconnected.
func (c *call) holdBody(w http.ResponseWriter, limit int64) (release func(), err error) {
	if c.request.ContentLength >= 0 {
		limit = c.request.ContentLength
	}
	var mu sync.Mutex // the budget may evict after the answer, when w must not be used any more
	evict := func() {
		mu.Lock()
		defer mu.Unlock()
		if w != nil {
			http.NewResponseController(w).SetReadDeadline(time.Now()) //nolint:errcheck // the connection has ended
		}
	}
	c.held = &heldBody{ReadCloser: c.request.Body, account: c.store.Memory().Account(budget.Incoming, evict)}
	c.request.Body = c.held
	release = func() {
		c.held.account.Set(0)
		mu.Lock()
		defer mu.Unlock()
		w = nil
	}
	return release, c.holdMore(budget.ForIncoming(int(limit)))
}

// holdDecoded waits for the memory that a JSON text of small objects takes once it is decoded.
func (c *call) holdDecoded(text []byte) error {
	if c.held == nil {
		return nil
	}
	return c.holdMore(objectBytes * bytes.Count(text, []byte("{")))
}

func (c *call) holdMore(n int) error {
	if c.held.bytes += n; !c.held.account.Await(c.held.bytes, c.ctx.Done()) {
		return c.ctx.Err()
	}
	return nil
}

func (b *heldBody) Read(p []byte) (n int, err error) {
	b.account.BeginIO()
	n, err = b.ReadCloser.Read(p)
	b.account.EndIO(n)
	return n, err
}
