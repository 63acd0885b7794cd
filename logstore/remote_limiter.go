package logstore

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/polylog-broker/polylog/logstore/bucket"
	"github.com/polylog-broker/polylog/logstore/object"
)

const (
	// maxDownloads limits the number of concurrent requests.
	maxDownloads = 32
	// downloadStall is how long a download may make no progress before it fails.
	downloadStall = 30 * time.Second

	// The window grows after a download that took less than quickDownload, and is halved after one
	// that took slowDownload. Even on a slow network, a reader then gets a block every few seconds.
	windowFirst   = 4 * object.BlockSize
	windowMin     = object.BlockSize
	windowMax     = 2 * maxDownloads * object.BlockSize
	quickDownload = 2 * time.Second
	slowDownload  = 4 * time.Second
	// If no download has made progress for stallTimeout, another window of downloads may start.
	// Otherwise a few hung requests would block all others.
	stallTimeout = 2 * time.Second
	// Downloads of up to smallDownload bytes do not wait for the window.
	smallDownload = 64 << 10
)

// downloadLimiter limits the bytes being downloaded at once. All downloads share the bandwidth to
// the bucket, so exceeding it would only increase their latency.
type downloadLimiter struct {
	mu      sync.Mutex
	window  int64 // maximum bytes in flight
	running []*download
	waiting []*download // the oldest first
}

type download struct {
	size   int64
	urgent *atomic.Bool // a reader is waiting, so this has priority over read-ahead
	begun  chan struct{}

	ctx      context.Context
	transfer *bucket.Transfer // is set before begun is closed
}

// run calls request once the window has space for size bytes. The request's context is cancelled if
// it stalls. All calls must pass the same ctx.
func (l *downloadLimiter) run(ctx context.Context, size int64, urgent *atomic.Bool, request func(context.Context) error) error {
	d := &download{size: size, urgent: urgent, begun: make(chan struct{}), ctx: ctx}
	l.mu.Lock()
	l.waiting = append(l.waiting, d)
	l.mu.Unlock()
	l.admit()
	<-d.begun // if ctx ends, the earlier downloads return immediately and unblock this one
	err := request(d.transfer)
	l.leave(d, err == nil)
	l.admit()
	return err
}

func (l *downloadLimiter) leave(d *download, succeeded bool) {
	d.transfer.End()
	moving, _ := d.transfer.Times()
	l.mu.Lock()
	defer l.mu.Unlock()
	l.running = slices.DeleteFunc(l.running, func(other *download) bool { return other == d })
	switch {
	case moving >= slowDownload:
		l.window = max(l.window/2, windowMin)
	case succeeded && moving < quickDownload && len(l.waiting) > 0:
		l.window = min(l.window+d.size, windowMax)
	}
}

// admit starts the downloads that fit in the window. It also runs periodically to detect stalls.
func (l *downloadLimiter) admit() {
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.waiting) == 0 {
		return
	}
	used, isBusy := int64(0), false
	for _, d := range l.running {
		if d.size > smallDownload {
			_, silent := d.transfer.Times()
			used, isBusy = used+d.size, isBusy || silent < stallTimeout
		}
	}
	if !isBusy {
		used = 0
	}
	for len(l.waiting) > 0 && len(l.running) < maxDownloads {
		i := max(slices.IndexFunc(l.waiting, func(d *download) bool { return d.urgent.Load() }), 0)
		if used > 0 && used+l.waiting[i].size > l.window {
			if i = slices.IndexFunc(l.waiting, func(d *download) bool { return d.size <= smallDownload }); i < 0 {
				return
			}
		}
		d := l.waiting[i]
		if d.size > smallDownload {
			used += d.size
		}
		l.waiting, l.running = slices.Delete(l.waiting, i, i+1), append(l.running, d)
		d.transfer = bucket.UntilStalled(d.ctx, downloadStall)
		close(d.begun)
	}
}
