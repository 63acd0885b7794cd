package gateway

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"strings"
	"syscall"
)

// withDirectoryAdvice adds the remedy to an error that says that the data directory cannot be used.
// It returns other errors as they are.
func withDirectoryAdvice(dir string, err error) error {
	const another = "name another directory with --data"
	switch {
	case errors.Is(err, syscall.EROFS):
		return fmt.Errorf("%w; mount the data directory writable, or %s", err, another)
	case errors.Is(err, syscall.ENOTDIR):
		return fmt.Errorf("%w; %s", err, another)
	case errors.Is(err, fs.ErrPermission):
		remedy := "make that user the owner of " + dir + " and its files"
		if _, err := os.Stat(dir); errors.Is(err, fs.ErrNotExist) {
			// An existing directory gets no command to paste: it may be one of the system's.
			quoted := "'" + strings.ReplaceAll(dir, "'", `'\''`) + "'"
			remedy = fmt.Sprintf("create it with: sudo install -d -m 700 -o %d %s", os.Geteuid(), quoted)
		}
		return fmt.Errorf("%w; the broker's user (uid %d) must be able to reach, read and write the data directory: %s, or %s",
			err, os.Geteuid(), another, remedy)
	}
	return err
}
