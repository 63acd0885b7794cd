package cli

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"syscall"
)

// keepingOwner runs a function that writes into a data directory. If root runs it in another user's
// directory, the new files are given to that user, even after a failure, because the broker could
// not open them otherwise.
func keepingOwner(dir string, write func() error) error {
	info, err := os.Stat(dir)
	if err != nil || os.Geteuid() != 0 || ownerOf(info).Uid == 0 {
		return write()
	}
	err = write()
	if failed := giveAway(dir, ownerOf(info)); failed != nil {
		return errors.Join(err, fmt.Errorf("changing the ownership of the files in %s to the directory's owner: %w", dir, failed))
	}
	return err
}

func ownerOf(info fs.FileInfo) *syscall.Stat_t { return info.Sys().(*syscall.Stat_t) }

// giveAway changes the owner of the files that root owns. It skips symbolic links and files with
// several hard links, because the directory's owner could have linked other files of root there.
func giveAway(dir string, to *syscall.Stat_t) error {
	root, err := os.OpenRoot(dir)
	if err != nil {
		return err
	}
	defer root.Close() // it was only read
	return fs.WalkDir(root.FS(), ".", func(name string, _ fs.DirEntry, err error) error {
		if err != nil {
			return err
		} else if name == "lost+found" {
			return fs.SkipDir
		}
		info, err := root.Lstat(name)
		if err != nil || ownerOf(info).Uid != 0 || !info.IsDir() && ownerOf(info).Nlink > 1 {
			return err
		}
		return root.Lchown(name, int(to.Uid), int(to.Gid))
	})
}
