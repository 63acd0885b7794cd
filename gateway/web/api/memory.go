package api

import (
	"io"
	"net/http"
	"sync"
	"time"

	"github.com/polylog-broker/polylog/gateway/web/httpcall"
	"github.com/polylog-broker/polylog/logstore/budget"
	"github.com/polylog-broker/polylog/viewlayer/access"
)

// decodedMax limits the memory of a decoded body, excluding its text. An administrator's body may
// take half of the memory limit, but only one such body is decoded at a time.
const decodedMax = 32 << 20

// heldBody is a request's body that counts against the memory budget until the request is answered.
type heldBody struct {
	io.ReadCloser
	account *budget.Account
	done    <-chan struct{}

	isReserved    bool // the announced length has been counted in advance
	text, decoded int  // in bytes
	isBulky       bool // the request holds the semaphore Broker.bulky
}

// holdBody charges the body and its copies to the budget as they arrive. It trusts the announced
// length only for an administrator's file. A client that stalls while others wait is disconnected.
func (c *Call) holdBody(w http.ResponseWriter, limit int64) (release func(), err error) {
	var mu sync.Mutex // the budget may evict after the response, when w must no longer be used
	evict := func() {
		mu.Lock()
		defer mu.Unlock()
		if w != nil {
			http.NewResponseController(w).SetReadDeadline(time.Now()) // it fails only if the connection has ended
		}
	}
	b := &heldBody{ReadCloser: c.Request.Body, account: c.Store.Memory().Account(budget.Incoming, evict), done: c.Ctx.Done()}
	c.held, c.Request.Body = b, b
	release = func() {
		b.account.Set(0)
		if b.isBulky {
			<-c.bulky
		}
		mu.Lock()
		defer mu.Unlock()
		w = nil
	}
	if c.route.Tag != access.TagAdministrator || limit <= BodyMax {
		return release, nil
	}
	if c.Request.ContentLength >= 0 {
		limit = c.Request.ContentLength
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

// HoldDecoded waits for the memory that a JSON text takes once it is decoded.
func (c *Call) HoldDecoded(text []byte) error { return c.HoldMore(decodedSize(text)) }

// HoldMore waits for the memory that decoding needs, or refuses a body that needs too much.
func (c *Call) HoldMore(n int) error {
	b := c.held
	if b == nil {
		return nil
	}
	most := decodedMax
	if memory := c.Store.Memory(); c.route.Tag == access.TagAdministrator && memory != nil {
		most = max(most, int(memory.Stats().Limit/2))
	}
	if b.decoded += n; b.decoded > most {
		return httpcall.Refuse(http.StatusRequestEntityTooLarge,
			"parsing the request body would take %d MiB of memory, but the limit is %d MiB; split it into several requests",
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
