package management

import (
	"io"
	"net/http"
	"sync"
	"time"

	"github.com/polylog-broker/polylog/gateway/internal/httpcall"
	"github.com/polylog-broker/polylog/logstore/budget"
)

// decodedMax bounds the memory that a body may become beside its text. An administrator's may become
// half of the memory limit, but only one such body is decoded at a time.
const decodedMax = 32 << 20

// heldBody is a request's body that counts in the memory budget until the request is answered.
type heldBody struct {
	io.ReadCloser
	account *budget.Account
	done    <-chan struct{}

	isReserved    bool // the announced length has been counted in advance
	text, decoded int  // bytes
	isBulky       bool // the request has the place in API.bulky
}

// holdBody counts the body and its copies in the budget as they arrive. Only for an administrator's
// file does it trust the announced length. A client that stalls while others wait is disconnected.
func (c *call) holdBody(w http.ResponseWriter, limit int64) (release func(), err error) {
	var mu sync.Mutex // the budget may evict after the answer, when w must not be used any more
	evict := func() {
		mu.Lock()
		defer mu.Unlock()
		if w != nil {
			http.NewResponseController(w).SetReadDeadline(time.Now()) // the connection has ended
		}
	}
	b := &heldBody{ReadCloser: c.request.Body, account: c.store.Memory().Account(budget.Incoming, evict), done: c.ctx.Done()}
	c.held, c.request.Body = b, b
	release = func() {
		b.account.Set(0)
		if b.isBulky {
			<-c.bulky
		}
		mu.Lock()
		defer mu.Unlock()
		w = nil
	}
	if c.route.tag != admin || limit <= bodyMax {
		return release, nil
	}
	if c.request.ContentLength >= 0 {
		limit = c.request.ContentLength
	}
	b.isReserved, b.text = true, int(limit)
	return release, b.await()
}

var errLeft = httpcall.Refuse(http.StatusServiceUnavailable, "the request ended while it waited for memory")

func (b *heldBody) await() error {
	if !b.account.Await(budget.ForIncoming(b.text)+b.decoded, b.done) {
		return errLeft
	}
	return nil
}

func (b *heldBody) Read(p []byte) (n int, err error) {
	b.account.BeginIO()
	n, err = b.ReadCloser.Read(p)
	b.account.EndIO(n)
	if !b.isReserved {
		b.text += n
		if err := b.await(); err != nil {
			return n, err
		}
	}
	return n, err
}

// holdDecoded waits for the memory that a JSON text takes once it is decoded.
func (c *call) holdDecoded(text []byte) error { return c.holdMore(decodedSize(text)) }

// holdMore waits for the memory that decoding will take, or refuses a body that would take too much.
func (c *call) holdMore(n int) error {
	b := c.held
	if b == nil {
		return nil
	}
	most := decodedMax
	if memory := c.store.Memory(); c.route.tag == admin && memory != nil {
		most = max(most, int(memory.Figures().Limit/2))
	}
	if b.decoded += n; b.decoded > most {
		return httpcall.Refuse(http.StatusRequestEntityTooLarge,
			"the body has so many parts that they would take %d MiB of memory, and %d MiB are allowed; send them in several requests",
			b.decoded>>20, most>>20)
	}
	if b.isBulky { // other holders of memory may wait for this request, so it must not wait for them
		b.account.Set(budget.ForIncoming(b.text) + b.decoded)
		return nil
	}
	if err := b.await(); err != nil || b.decoded <= decodedMax {
		return err
	}
	select {
	case c.bulky <- struct{}{}:
		b.isBulky = true
		return nil
	case <-b.done:
		return errLeft
	}
}
