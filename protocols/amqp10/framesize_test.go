package amqp10

import (
	"fmt"
	"math"
	"strings"
	"testing"

	"github.com/polylog-broker/polylog/protocols/amqp10/wire"
)

// narrowPeer returns a peer with a session that fails the test at a frame above the smallest
// maximum.
func (b *broker) narrowPeer() *peer {
	p := b.connect()
	p.frameMax = wire.MinMaxFrameSize
	return p.open()
}

func TestOpenFitsIntoTheSmallestFrame(t *testing.T) {
	t.Parallel()
	startBroker(t, func(o *Options) { o.Node = strings.Repeat("n", 200) }).narrowPeer()
}

func TestRejectionsFitIntoTheSmallestFrame(t *testing.T) {
	t.Parallel()
	b, name := startBroker(t), strings.Repeat("q", nameMax)
	b.declare(name, map[string]any{"x-max-length": 0, "x-overflow": "reject-publish"})
	b.bind("amq.fanout", "", name)
	p := b.narrowPeer()
	p.attachSender(0, targetAt("/exchanges/amq.fanout"))
	p.transfer(wire.Transfer{}, dataSection("body"))
	p.reported(expect[*wire.Disposition](p).State.Error, wire.ResourceLimitExceeded)

	longest := explain(raise(wire.TransferLimitExceeded, "%s", strings.Repeat("x", 1000)))
	d := &wire.Disposition{First: 1 << 30, Last: 1<<30 + 1, Settled: true, State: wire.State{Kind: wire.Rejected, Error: longest, TxnID: make([]byte, txnIDMax)}}
	if size := len(wire.AppendFrame(nil, 0, d)); size > wire.MinMaxFrameSize {
		t.Errorf("the longest error makes a frame of %d bytes", size)
	}
}

func TestAnAttachThatCannotBeAnsweredIsRefused(t *testing.T) {
	t.Parallel()
	b, long := startBroker(t), strings.Repeat("x", wire.MinMaxFrameSize)
	b.declare("q", nil)
	p := b.narrowPeer()
	ours, theirs := wire.Terminus{Address: "q"}, wire.Terminus{Address: long}
	for handle, a := range []*wire.Attach{
		{Role: wire.Sender, Target: &wire.Target{Terminus: ours}, Source: &wire.Source{Terminus: theirs}},
		{Role: wire.Receiver, Source: &wire.Source{Terminus: ours}, Target: &wire.Target{Terminus: theirs}},
	} {
		a.Name, a.Handle = fmt.Sprint(handle), uint32(handle)
		p.send(a)
		if reply := expect[*wire.Attach](p); reply.Source != nil || reply.Target != nil {
			t.Errorf("the answer is %+v", reply)
		}
		p.reported(expect[*wire.Detach](p).Error, wire.FrameSizeTooSmall)
	}
	p.send(&wire.Attach{Name: long, Handle: math.MaxUint8, Target: &wire.Target{Terminus: ours}})
	p.reported(expect[*wire.End](p).Error, wire.FrameSizeTooSmall)
}
