package kafka

import (
	"encoding/binary"
	"sync"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/polylog-broker/polylog/logstore/timing"
	"github.com/polylog-broker/polylog/viewlayer/quota"
)

// call is one request until it is answered. Its position in the connection's queue determines the
// order of its response.
//
// It is answered exactly once, by respond, respondParts, respondNothing or hangUp, from any
// goroutine. Until then, the handler owns req and everything that it points to. The records of a
// Produce request must not be used after the response.
type call struct {
	clientID string // unlike the connection's client id, this may be read on any goroutine

	server  *Server
	conn    *connection
	api     *api
	meter   *quota.Meter
	version int16
	req     kmsg.Request

	correlation int32
	badRecords  int        // number of invalid records that the Produce response lists
	nodes       *placement // used for the Metadata response
	frame       []byte     // the memory that req was decoded from
	held        int64      // size of the request
	extents     []extent   // used for a Fetch response, one for each nil among parts

	began timing.Instant // when the request was read

	// Only Produce sets these fields, before it responds.
	confirmed   int    // number of confirmed records
	unconfirmed uint64 // the transaction with the records, if the client expects no response

	isRunning bool // connection.running counts the call until it is answered

	// These fields hold the response. conn.mu guards them.
	answered bool
	size     int64    // memory size of the response
	parked   bool     // the response waits for other clients, so a drain does not wait for it
	head     *[]byte  // the response in one piece, from answerBuffers
	parts    [][]byte // the response in several pieces, used instead of head
	release  func()   // frees the memory of parts; may be nil
}

var answerBuffers = sync.Pool{New: func() any { b := make([]byte, 0, 512); return &b }}

const keepBuffer = 256 << 10

// begin returns a buffer that holds the response header, with room for the size.
func (c *call) begin(flexible bool) *[]byte {
	b := answerBuffers.Get().(*[]byte)
	*b = binary.BigEndian.AppendUint32(append((*b)[:0], 0, 0, 0, 0), uint32(c.correlation))
	// KIP-511: the response to ApiVersions keeps header v0, so that a client can read it whatever
	// version it asked with.
	if flexible && c.api.key != int16(kmsg.ApiVersions) {
		*b = append(*b, 0) // no tagged fields
	}
	return b
}

// respond sends a response. It sets the version of resp to that of the request.
func (c *call) respond(resp kmsg.Response) {
	c.audit(resp)
	resp.SetVersion(c.version)
	if millis := c.throttleMillis(); millis > 0 {
		if r, can := resp.(kmsg.SetThrottleResponse); can {
			r.SetThrottle(millis)
		}
	}
	b := c.begin(resp.IsFlexible())
	if *b = appendMessage(*b, resp); *b == nil {
		c.hangUp(requestErrorf("the response to %s has a field over 2 GiB", kmsg.NameForKey(c.api.key)))
		return
	}
	binary.BigEndian.PutUint32(*b, uint32(len(*b)-4))
	c.conn.answer(c, b, nil, int64(cap(*b)), nil)
}

// respondParts sends a response frame, including its length prefix, that consists of several parts.
// size is their memory size. release is called once they are written or discarded.
func (c *call) respondParts(parts [][]byte, size int, release func()) {
	c.conn.answer(c, nil, parts, int64(size), release)
}

// respondNothing completes a request that expects no response.
func (c *call) respondNothing() { c.conn.answer(c, nil, nil, 0, nil) }

// hangUp closes the connection instead of responding. It is for errors that the protocol cannot
// express in a response.
func (c *call) hangUp(err error) {
	c.conn.fail(err)
	c.conn.answer(c, nil, nil, 0, nil)
}

// park marks a call whose response waits for other clients, such as a join that waits for the other
// members. A drain does not wait for such a call.
func (c *call) park() {
	c.conn.mu.Lock()
	c.parked = true
	c.conn.mu.Unlock()
}
