package harness

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"sync"
	"syscall"
	"time"
)

// disk is a small file system in memory. It is mounted nowhere and lives as long as its root is
// open, so a test that is killed leaves nothing behind.
type disk struct{ root *os.File }

// SmallDisks returns why nodes cannot have disks of their own, or nil. They take Linux and the
// right to mount.
var SmallDisks = sync.OnceValue(func() error {
	d, err := mountDisk(1 << 20)
	if err != nil {
		return err
	}
	defer d.close()
	_, err = os.Stat(d.path())
	return err
})

func mountDisk(size int64) (*disk, error) {
	dir, err := os.MkdirTemp("", "polylog-e2e-disk-")
	if err != nil {
		return nil, err
	}
	defer os.Remove(dir) // it is empty
	if text, err := exec.Command("mount", "-t", "tmpfs", "-o", fmt.Sprint("size=", size), "tmpfs", dir).CombinedOutput(); err != nil {
		return nil, fmt.Errorf("mounting a disk: %w: %s", err, text)
	}
	root, err := os.Open(dir)
	return &disk{root}, errors.Join(err, exec.Command("umount", "--lazy", dir).Run())
}

// path is where all processes find the disk.
func (d *disk) path() string { return fmt.Sprintf("/proc/%d/fd/%d", os.Getpid(), d.root.Fd()) }

func (d *disk) close() {
	if d != nil {
		d.root.Close() // nothing was written through it
	}
}

// FillDisk takes all room on the node's own disk (ClusterOptions.DiskBytes), and whatever the node
// frees, until free is called. It lets the process start first, which would end on a full disk.
func (b *Broker) FillDisk() (free func() error, err error) {
	if b.disk == nil {
		return nil, fmt.Errorf("%s has no disk of its own", b.Name)
	}
	err = Await(readyLimit, b.Name+" to answer", func() error {
		if err := b.Ready(); errors.Is(err, syscall.ECONNREFUSED) {
			return err
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	f, err := os.Create(filepath.Join(b.disk.path(), "filling"))
	if err != nil {
		return nil, err
	}
	block := make([]byte, 1<<20)
	fill := func() (err error) {
		for err == nil {
			_, err = f.Write(block)
		}
		return err
	}
	if err := fill(); !errors.Is(err, syscall.ENOSPC) {
		return nil, errors.Join(err, f.Close())
	}
	go func() {
		for errors.Is(fill(), syscall.ENOSPC) { // closing the file ends this
			time.Sleep(10 * time.Millisecond)
		}
	}()
	return func() error { return errors.Join(f.Close(), os.Remove(f.Name())) }, nil
}
