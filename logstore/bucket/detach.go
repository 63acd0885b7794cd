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

// callsMax bounds the calls of a Dir that are in the file system. Each holds a thread for as long
// as a mount hangs.
const callsMax = 64

// call is a request that its caller can leave, because nothing interrupts a system call on a hung
// mount.
type call struct {
	ctx context.Context
	mu  sync.Mutex // is held while the request uses what belongs to the caller
}

// withCaller runs use unless the caller may have left. The caller cannot leave meanwhile.
func (c *call) withCaller(use func()) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if err := c.ctx.Err(); err != nil {
		return err
	}
	use()
	Moved(c.ctx) // each use is for a piece of an object, or an entry of a list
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
		return &Error{op, name, notLocal(err)}
	case <-ctx.Done():
		return &Error{op, name, d.late(c.withCaller(func() {}))} // this waits for a use that has begun
	}
}

// late names the directory if a request has reached its deadline.
func (d *Dir) late(ended error) error {
	if errors.Is(ended, context.DeadlineExceeded) {
		return fmt.Errorf("the directory %s has not answered in time: %w", d.root, ended)
	}
	return ended
}

// notLocal keeps only the text of an error of the file system.
func notLocal(err error) error {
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
