package bucket

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"sync"
	"syscall"
)

// callsMax limits a Dir's concurrent file system calls. If the mount hangs, each call blocks a
// thread.
const callsMax = 64

// call is a request that its caller can abandon, as a hung mount blocks system calls.
type call struct {
	ctx context.Context
	mu  sync.Mutex // held while using the caller's buffer or callback
}

// withCaller runs use, which may access the caller's memory, unless the context has ended. The
// caller cannot return while use runs.
func (c *call) withCaller(use func()) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if err := c.ctx.Err(); err != nil {
		return err
	}
	use()
	Moved(c.ctx) // each use transfers a chunk or a list entry
	return nil
}

// detach runs do on a goroutine of its own, and waits for it until ctx ends.
func (d *Dir) detach(ctx context.Context, op, name string, do func(*call) error) error {
	if err := ctx.Err(); err != nil {
		return &Error{op, name, err}
	}
	select {
	case d.calls <- struct{}{}:
	case <-ctx.Done():
		return &Error{op, name, d.late(ctx.Err())}
	}
	c, done := &call{ctx: ctx}, make(chan error, 1)
	go func() {
		done <- do(c)
		<-d.calls
	}()
	select {
	case err := <-done:
		if err == nil {
			return nil
		}
		return &Error{op, name, toBucketError(err)}
	case <-ctx.Done():
		// Wait for any access to the caller's memory.
		return &Error{op, name, d.late(c.withCaller(func() {}))}
	}
}

// late adds the directory's name to a deadline error.
func (d *Dir) late(ended error) error {
	if errors.Is(ended, context.DeadlineExceeded) {
		return fmt.Errorf("the directory %s has not answered in time: %w", d.root, ended)
	}
	return ended
}

// toBucketError converts a file system error so that it cannot be mistaken for a local disk
// failure. Only the original's text is kept.
func toBucketError(err error) error {
	switch {
	case errors.Is(err, fs.ErrPermission):
		return fmt.Errorf("%w: %v", ErrDenied, err)
	case errors.Is(err, syscall.ENOSPC), errors.Is(err, syscall.EDQUOT):
		return fmt.Errorf("%w: %v", ErrFull, err)
	case errors.As(err, new(*fs.PathError)), errors.As(err, new(*os.LinkError)):
		return errors.New(err.Error())
	}
	return err
}
