package logstore

import (
	"testing"

	"github.com/polylog-broker/polylog/logstore/vfs"
)

type fileWithClose struct {
	vfs.File
	close func()
}

func (f fileWithClose) Close() error {
	f.close()
	return nil
}

// Closing a file that was removed frees its blocks, and all readers would wait for that.
func TestDroppedFileIsClosedOutsideTheLock(t *testing.T) {
	t.Parallel()
	c, closed := newFileCache(nil, "", 1), 0
	f := c.adopt("dropped", fileWithClose{close: func() {
		closed++
		if !c.mu.TryLock() {
			t.Fatal("the cache is locked")
		}
		c.mu.Unlock()
	}})
	c.drop(f.name)
	c.release(f)
	if closed != 1 {
		t.Errorf("the file was closed %d times", closed)
	}
}
