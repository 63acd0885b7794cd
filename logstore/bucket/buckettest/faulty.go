package buckettest

import (
	"bytes"
	"context"
	"errors"
	"sync"

	"github.com/polylog-broker/polylog/logstore/bucket"
)

// Op is a method of a bucket.
type Op string

// The methods of a bucket.
const (
	Put    Op = "put"
	Get    Op = "get"
	List   Op = "list"
	Delete Op = "delete"
)

func (op Op) failed(name string, err error) error {
	return &bucket.Error{Op: string(op), Name: name, Err: err}
}

// Fault is what a Faulty does to a request.
type Fault int

// The faults.
const (
	None      Fault = iota
	Fail            // nothing is done, and the error is ErrInjected
	FailAfter       // the request takes effect, but returns ErrInjected
	Hang            // the request waits until its context ends or its fault is changed
	Throttle        // nothing is done, and the error is bucket.ErrThrottled
	Garble          // Put and Get corrupt the data
	Lose            // Put and Delete do nothing but succeed, and Get and List find nothing
	Full            // nothing is done, and the error is bucket.ErrFull
)

// ErrInjected is the cause of the errors of Fail and FailAfter.
var ErrInjected = errors.New("an injected fault of the bucket")

// Faulty wraps a bucket and injects faults into its requests.
type Faulty struct {
	to bucket.Bucket

	mu         sync.Mutex
	faults     map[Op]Fault
	changed    chan struct{} // is closed and replaced by Set
	calls      map[Op]int
	hanging    int
	downloaded int64
}

// NewFaulty returns a bucket that has no faults yet.
func NewFaulty(b bucket.Bucket) *Faulty {
	return &Faulty{to: b, faults: map[Op]Fault{}, changed: make(chan struct{}), calls: map[Op]int{}}
}

// Set injects a fault into the given methods, or into all methods if none is given.
func (f *Faulty) Set(fault Fault, ops ...Op) {
	if len(ops) == 0 {
		ops = []Op{Put, Get, List, Delete}
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, op := range ops {
		f.faults[op] = fault
	}
	close(f.changed)
	f.changed = make(chan struct{})
}

// Calls returns how often the method was called.
func (f *Faulty) Calls(op Op) int {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.calls[op]
}

// Hanging returns how many requests hang now.
func (f *Faulty) Hanging() int {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.hanging
}

// Downloaded returns how many bytes Get has read.
func (f *Faulty) Downloaded() int64 {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.downloaded
}

// await counts a request and returns its fault, which is Hang only if ctx has ended.
func (f *Faulty) await(ctx context.Context, op Op) Fault {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.calls[op]++
	for f.faults[op] == Hang && ctx.Err() == nil {
		changed := f.changed
		f.hanging++
		f.mu.Unlock()
		select {
		case <-changed:
		case <-ctx.Done():
		}
		f.mu.Lock()
		f.hanging--
	}
	return f.faults[op]
}

// request applies the faults that are the same for all methods, and passes any other fault to the
// callback.
func (f *Faulty) request(ctx context.Context, op Op, name string, do func(Fault) error) error {
	fault := f.await(ctx, op)
	switch fault {
	case Hang:
		return op.failed(name, ctx.Err())
	case Fail:
		return op.failed(name, ErrInjected)
	case Full:
		return op.failed(name, bucket.ErrFull)
	case Throttle:
		return op.failed(name, bucket.ErrThrottled)
	}
	if err := do(fault); err != nil || fault != FailAfter {
		return err
	}
	return op.failed(name, ErrInjected)
}

func garble(p []byte) {
	if len(p) > 0 {
		p[len(p)/2] ^= 0x10
	}
}

// Init initializes the wrapped bucket.
func (f *Faulty) Init(ctx context.Context) error { return bucket.Init(ctx, f.to) }

// Put implements bucket.Bucket.
func (f *Faulty) Put(ctx context.Context, name string, data []byte) error {
	return f.request(ctx, Put, name, func(fault Fault) error {
		switch fault {
		case Lose:
			return nil
		case Garble:
			data = bytes.Clone(data)
			garble(data)
		}
		return f.to.Put(ctx, name, data)
	})
}

// Get implements bucket.Bucket.
func (f *Faulty) Get(ctx context.Context, name string, off int64, p []byte) (n int, err error) {
	err = f.request(ctx, Get, name, func(fault Fault) (err error) {
		if fault == Lose {
			return Get.failed(name, bucket.ErrNotFound)
		}
		n, err = f.to.Get(ctx, name, off, p)
		if fault == Garble {
			garble(p[:n])
		}
		f.mu.Lock()
		defer f.mu.Unlock()
		f.downloaded += int64(n)
		return err
	})
	return n, err
}

// List implements bucket.Bucket.
func (f *Faulty) List(ctx context.Context, prefix string, each func(bucket.Entry) error) error {
	return f.request(ctx, List, prefix, func(fault Fault) error {
		if fault == Lose {
			return nil
		}
		return f.to.List(ctx, prefix, each)
	})
}

// Delete implements bucket.Bucket.
func (f *Faulty) Delete(ctx context.Context, name string) error {
	return f.request(ctx, Delete, name, func(fault Fault) error {
		if fault == Lose {
			return nil
		}
		return f.to.Delete(ctx, name)
	})
}
