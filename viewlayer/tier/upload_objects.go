package tier

import (
	"cmp"
	"context"
	"time"

	"github.com/polylog-broker/polylog/internal/errtype"
	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/object"
)

// uploadsMax limits the concurrent uploads. Their number grows after each upload that takes less
// than uploadTime, and falls after a slower one, so a slow link finishes one object at a time.
const uploadsMax = 4

type objectUpload struct {
	of      *duePartition
	planned int64
	began   time.Time

	object logstore.RemoteObject
	moved  bool
	err    error
}

// upload moves due records until uploadTime has passed or the bucket fails, and then waits for the
// uploads that are in progress.
func (u *Uploader) upload(ctx context.Context, due []*duePartition) (moved bool, failed error) {
	until, running := u.opts.Now().Add(uploadTime), 0
	ended := make(chan *objectUpload, uploadsMax)
	var stopped error // the error of the bucket, or the loss of the permission to upload
	for {
		// When the disk pressure changes, different records are due.
		goesOn := stopped == nil && running < u.width && u.isPressed() == u.pressed
		if !u.opts.Now().Before(until) {
			for _, p := range due {
				p.closed = p.closed || p.loaded <= 0 // the next round would download its batches again
			}
		}
		if p := u.largest(due); p != nil && goesOn {
			if stopped = u.begin(ctx, p, ended); stopped == nil {
				running++
			}
			continue
		}
		if running == 0 {
			return moved && stopped == nil, cmp.Or(stopped, failed)
		}
		up := <-ended
		running--
		u.finish(up)
		moved = moved || up.moved
		if up.of.remoteRefs != nil && u.isOfPack(up.err) {
			u.noteStuck(up.of, up.err)
		} else if errtype.Is[*logstore.BucketError](up.err) {
			stopped = cmp.Or(stopped, up.of.wrap(up.err))
		} else if up.err != nil && !isOvertaken(up.err) {
			failed = cmp.Or(failed, up.of.wrap(up.err))
		}
	}
}

// largest returns the partition with the most due bytes that no upload has taken, or nil. Large
// objects give the best throughput. A skipped partition grows until it is the largest. An overdue
// merge does not grow but keeps a round's packs alive, so it counts as one object larger.
func (u *Uploader) largest(due []*duePartition) (found *duePartition) {
	var most int64
	for _, p := range due {
		left := p.bytes - p.planned
		if p.closed || left <= 0 || p.running > 0 && left < u.opts.ObjectMin {
			continue
		}
		if p.least < u.opts.ObjectMin {
			left += object.MaxSize
		}
		if left > most {
			found, most = p, left
		}
	}
	return found
}

// permit returns the round in which an object may be uploaded now.
func (u *Uploader) permit(ctx context.Context) (Round, error) {
	if o := u.opts.Owner; !u.leads {
		err := cmp.Or(o.confirmLately(ctx), u.checkReaders())
		return o.currentRound(), err
	}
	round, err := u.opts.Owner.Confirm(ctx)
	if err != nil {
		return round, err
	}
	return round, u.checkReaders()
}

// begin starts the upload of a partition's next object, and sends it to ended when it finishes.
func (u *Uploader) begin(ctx context.Context, p *duePartition, ended chan<- *objectUpload) error {
	round, err := u.permit(ctx)
	if err != nil {
		return err
	}
	how := logstore.Offload{
		Prefix: round.Prefix(), Before: p.before, MinBytes: p.least,
		MaxBytes: min(max(u.store.OffloadBytes()/int64(u.width), u.opts.ObjectMin), object.MaxSize),
		If:       []logstore.Condition{round.Condition(), p.topic.Unchanged()},
	}
	up := &objectUpload{of: p, planned: min(p.bytes-p.planned, how.MaxBytes), began: u.opts.Now()}
	p.running, p.planned, p.loaded = p.running+1, p.planned+up.planned, p.loaded-up.planned
	u.opts.Spawn(func() {
		if p.remoteRefs == nil {
			u.opts.Owner.uploading.Add(1)
			defer u.opts.Owner.uploading.Add(-1)
		}
		up.object, up.moved, up.err = u.store.Offload(ctx, p.topic.Shards[p.index], how)
		ended <- up
	})
	return nil
}

// finish accounts for a finished upload, and adapts the number of concurrent uploads to its
// outcome.
func (u *Uploader) finish(up *objectUpload) {
	p := up.of
	p.running, p.planned, p.closed = p.running-1, p.planned-up.planned, p.closed || !up.moved
	var gone int64
	switch {
	case up.moved && up.object.To < p.before:
		gone = min(up.object.Bytes, p.bytes)
	case up.moved, up.err == nil && p.running == 0: // the remaining records are too few for an object
		gone = p.bytes
	}
	p.bytes -= gone
	u.waiting.Add(-gone)

	switch {
	case errtype.Is[*logstore.BucketError](up.err) && !u.isOfPack(up.err):
		u.opts.Owner.noteWrite(up.err)
		u.width = 1
	case up.moved:
		if p.remoteRefs != nil {
			p.remoteRefs.stuck = nil
		}
		u.opts.Owner.noteWrite(nil)
		u.adaptWidth(u.opts.Now().Sub(up.began))
	}
}

func (u *Uploader) adaptWidth(took time.Duration) {
	if took >= uploadTime {
		u.width = max(u.width/2, 1)
		return
	}
	fitting := max(u.store.OffloadBytes()/u.opts.ObjectMin, 1) // the objects share that memory
	u.width = int(min(int64(u.width+1), uploadsMax, fitting))
}
