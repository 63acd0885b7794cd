package cluster

import (
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/polylog-broker/polylog/cluster/internal/roster"
	"github.com/polylog-broker/polylog/logstore"
)

// This file is the receiving side of the protocol in copy.go.

// heldCopy is a log snapshot that another node keeps open for this node to download.
type heldCopy struct {
	p       *Peer
	from    string
	id      string
	damaged string // the file in which damage was found
	pace    piecePace
}

// keep sends a keepalive, so that the source node does not close the copy.
func (h *heldCopy) keep(ctx context.Context) error {
	_, err := h.ask(ctx, pieceRequest{ID: h.id}, copyTimeout)
	return err
}

func (h *heldCopy) close() {
	// On failure, the copy times out.
	h.ask(context.Background(), pieceRequest{ID: h.id, Done: true, Damaged: h.damaged}, copyTimeout)
}

var errCopyGone = errors.New("the other node has closed the log transfer")

func (h *heldCopy) ask(ctx context.Context, r pieceRequest, wait time.Duration) ([]byte, error) {
	q, err := json.Marshal(r)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, wait)
	defer cancel()
	m, err := h.p.b.nc.RequestWithContext(ctx, h.p.o.subject("piece."+h.from), q)
	switch {
	case err != nil:
		return nil, err
	case len(m.Data) == 0 && !r.Done:
		return nil, errCopyGone
	case r.Done:
		return nil, nil
	case len(m.Data) < 4:
		return nil, errors.New("the other node cannot read its log")
	}
	if got, want := crc32.Checksum(m.Data[4:], roster.CRCTable), binary.LittleEndian.Uint32(m.Data); got != want {
		return nil, fmt.Errorf("a piece of the copy arrived damaged: its CRC is %08x instead of %08x", got, want)
	}
	return m.Data[4:], nil
}

// takeOffer replaces the log in so.Dir with the offered copy. It clears m and old once the old log
// has been moved or deleted, because the caller retries after an error.
func (n *Node) takeOffer(ctx context.Context, so logstore.Options, o offer, m *copyReason, old *position) (err error) {
	h := &heldCopy{p: n.p, from: o.Node, id: o.ID}
	defer func() {
		if err != nil {
			h.close()
		}
	}()
	if o.Identity != n.s.identity {
		return &permanentError{fmt.Errorf("node '%s' follows another replicated log", o.Node)}
	}
	keep := m.keep || old.exceeds(o.Writers)
	mayDelete := !keep || m.unreadable
	freeSpace := func() int64 {
		ifKept, ifDeleted := freeSpaceForCopy(so)
		if mayDelete {
			return ifDeleted
		}
		return ifKept
	}
	if size := o.size(); size > freeSpace() {
		h.close()
		return errors.Join(errors.New("not enough disk space to copy another node's log"), n.awaitSmallerLog(ctx, size, freeSpace))
	}
	if ifKept, _ := freeSpaceForCopy(so); keep && mayDelete && o.size() > ifKept {
		n.o.Errorf("deleting the damaged log to free disk space for a copy from another node")
	} else if keep {
		if err := n.setLogAside(so); err != nil {
			return &permanentError{err}
		}
	}
	*m, *old = copyReason{}, position{roster: roster.New()}
	if err := n.receive(ctx, h, o, so); err != nil {
		return err
	}
	n.held = h
	return nil
}

func (o *offer) size() (bytes int64) {
	for _, f := range o.Files {
		bytes += f.Size
	}
	return bytes
}

// askForCopy requests a copy from all members and returns the first offer. An offer from the node
// named by avoid is used only if no other arrives in time.
func (n *Node) askForCopy(ctx context.Context, avoid string, wait time.Duration) (o offer, err error) {
	nc := n.p.b.nc
	answers, err := nc.SubscribeSync(nc.NewInbox())
	if err != nil {
		return o, err
	}
	defer func() { go n.p.declineOffers(answers) }()
	if err := nc.PublishRequest(n.o.subject("copy"), answers.Subject, []byte(n.o.Node)); err != nil {
		return o, err
	}
	for end := time.Now().Add(wait); o.Node == "" || o.Node == avoid; {
		waiting, cancel := context.WithDeadline(ctx, end)
		m, err := answers.NextMsgWithContext(waiting)
		cancel()
		switch {
		case err != nil && o.Node != "":
			return o, nil
		case err != nil && n.p.hasWritablePeer(ctx):
			return o, fmt.Errorf("no member can provide an intact copy of its log yet (%w): the members are slow, or are repairing their logs", err)
		case err != nil:
			return o, fmt.Errorf("no member can provide an intact copy of its log (%w): start the other nodes; if all "+
				"nodes report this error, no node's log matches the replicated log: %s", err, recoverAdvice)
		case o.Node != "":
			n.p.decline(o)
		}
		if o = (offer{}); json.Unmarshal(m.Data, &o) != nil {
			return o, errors.New("cannot decode another node's response to a log copy request")
		}
		if soon := time.Now().Add(2 * copyTimeout); soon.Before(end) { // offers expire
			end = soon
		}
	}
	return o, nil
}

// declineOffers closes unused and late offers. An open offer blocks cleaning and trimming on its
// node, and counts against copiesMax.
func (p *Peer) declineOffers(answers *nats.Subscription) {
	defer answers.Unsubscribe() // the connection may be gone
	ctx, cancel := context.WithTimeout(p.b.life, offerWaitMax)
	defer cancel()
	for {
		m, err := answers.NextMsgWithContext(ctx)
		if err != nil {
			return
		}
		var o offer
		if json.Unmarshal(m.Data, &o) == nil {
			p.decline(o)
		}
	}
}

func (p *Peer) decline(o offer) { (&heldCopy{p: p, from: o.Node, id: o.ID}).close() }

type piece struct {
	file int
	off  int64
	n    int
}

func (n *Node) receive(ctx context.Context, h *heldCopy, o offer, so logstore.Options) error {
	if err := logstore.Abandon(so.FS, so.Dir); err != nil {
		return &permanentError{err}
	}
	r, err := logstore.Restore(so.FS, so.Dir)
	if err != nil {
		return &permanentError{err}
	}
	var total, got atomic.Int64
	pieces := make(chan piece)
	files := make([]int, len(o.Files))
	for i, f := range o.Files {
		total.Add(f.Size)
		if files[i], err = r.Create(f.Name, f.Size); err != nil {
			return &permanentError{errors.Join(err, r.Abort())}
		}
	}
	ctx, fail := context.WithCancelCause(ctx)
	defer fail(nil)
	go func() {
		defer close(pieces)
		for i, f := range o.Files {
			for off := int64(0); off < f.Size; {
				size := min(int64(h.pace.size()), f.Size-off)
				select {
				case pieces <- piece{i, off, int(size)}:
					off += size
				case <-ctx.Done():
					return
				}
			}
		}
	}()
	began := time.Now()
	progress := time.NewTicker(progressLogEvery)
	defer progress.Stop()
	var wg sync.WaitGroup
	for range copyAhead {
		wg.Go(func() {
			for p := range pieces {
				b, err := h.fetch(ctx, p)
				if err == nil {
					_, err = r.WriteAt(files[p.file], b, p.off)
				}
				if err != nil {
					fail(fmt.Errorf("copying %s at byte %d: %w", o.Files[p.file].Name, p.off, err))
					return
				}
				got.Add(int64(len(b)))
			}
		})
	}
	all := make(chan struct{})
	go func() { wg.Wait(); close(all) }()
	for done := false; !done; {
		select {
		case <-progress.C:
			n.o.log.Infof("copying the log of node '%s': %d of %d MiB (%d %%)", o.Node, got.Load()>>20, total.Load()>>20, got.Load()*100/max(total.Load(), 1))
		case <-all:
			done = true
		}
	}
	if ctx.Err() != nil {
		return errors.Join(context.Cause(ctx), r.Abort())
	}
	if err := h.verify(ctx, r); err != nil {
		n.o.Errorf("rejected the log copy from node '%s': %v", o.Node, err)
		return errors.Join(err, r.Abort())
	}
	if err := r.Finish(); err != nil {
		return errors.Join(err, r.Abort())
	}
	n.o.log.Infof("copied the log of node '%s': %d MiB in %v", o.Node, total.Load()>>20, time.Since(began).Round(time.Millisecond))
	return nil
}

// verify checks the received files, and keeps the copy open meanwhile. A piece's checksum covers
// only the transfer, and not corruption on the other node's disk.
func (h *heldCopy) verify(ctx context.Context, r *logstore.Restoring) error {
	done := make(chan error, 1)
	go func() { done <- r.Verify(ctx) }()
	for {
		select {
		case <-time.After(copyIdle / 4):
			h.keep(ctx) // on failure, the apply loop reports any trimmed entries
		case err := <-done:
			if damage, is := errors.AsType[*logstore.CorruptError](err); is {
				h.damaged = damage.File
			}
			return err
		}
	}
}

// fetch downloads a piece, with up to copyTries attempts.
func (h *heldCopy) fetch(ctx context.Context, p piece) (b []byte, err error) {
	for failed := range copyTries {
		began := time.Now()
		b, err = h.ask(ctx, pieceRequest{ID: h.id, File: p.file, Off: p.off, N: p.n}, h.pace.wait(failed))
		if err == nil || errors.Is(err, context.DeadlineExceeded) {
			h.pace.note(p.n, time.Since(began))
		}
		if err == nil && len(b) == p.n {
			return b, nil
		}
		if errors.Is(err, errCopyGone) || ctx.Err() != nil {
			break
		}
	}
	if err == nil {
		err = fmt.Errorf("received %d bytes, expected %d", len(b), p.n)
	}
	return nil, err
}
