package bucket

import (
	"context"
	"errors"
	"sync/atomic"
)

// Stats counts a node's bucket requests.
type Stats struct {
	Requests int64
	// Failures excludes cancelled requests and ErrNotFound, but includes timeouts.
	Failures        int64
	UploadedBytes   int64
	DownloadedBytes int64
}

// Metered wraps a Bucket and counts its requests.
type Metered struct {
	to                                       Bucket
	requests, failures, uploaded, downloaded atomic.Int64
}

// NewMetered returns a bucket that passes its requests on to b.
func NewMetered(b Bucket) *Metered { return &Metered{to: b} }

// Stats returns the counts so far.
func (m *Metered) Stats() Stats {
	return Stats{m.requests.Load(), m.failures.Load(), m.uploaded.Load(), m.downloaded.Load()}
}

func (m *Metered) count(err error) error {
	m.requests.Add(1)
	if errors.As(err, new(*Error)) && !errors.Is(err, ErrNotFound) && !errors.Is(err, context.Canceled) {
		m.failures.Add(1)
	}
	return err
}

// Init initializes the wrapped bucket.
func (m *Metered) Init(ctx context.Context) error { return m.count(Init(ctx, m.to)) }

// Put implements Bucket.
func (m *Metered) Put(ctx context.Context, name string, data []byte) error {
	err := m.to.Put(ctx, name, data)
	if err == nil {
		m.uploaded.Add(int64(len(data)))
	}
	return m.count(err)
}

// Get implements Bucket.
func (m *Metered) Get(ctx context.Context, name string, off int64, p []byte) (int, error) {
	n, err := m.to.Get(ctx, name, off, p)
	m.downloaded.Add(int64(n))
	return n, m.count(err)
}

// List implements Bucket.
func (m *Metered) List(ctx context.Context, prefix string, each func(Entry) error) error {
	return m.count(m.to.List(ctx, prefix, each))
}

// Delete implements Bucket.
func (m *Metered) Delete(ctx context.Context, name string) error {
	return m.count(m.to.Delete(ctx, name))
}

// DeleteBatch forwards to the wrapped bucket. errors.ErrUnsupported counts as neither a request nor
// a failure.
func (m *Metered) DeleteBatch(ctx context.Context, names []string) error {
	err := DeleteBatch(ctx, m.to, names)
	if errors.Is(err, errors.ErrUnsupported) {
		return err
	}
	return m.count(err)
}
