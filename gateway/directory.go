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
		// The advice is not recursive, since a mistyped --data may be a directory of the system.
		quoted := "'" + strings.ReplaceAll(dir, "'", `'\''`) + "'"
		return fmt.Errorf("%w; the broker's user (uid %d) must be able to read and write the data directory and all files in it: "+
			"%s, or give this one to that user (a new one: sudo install -d -m 700 -o %[2]d %[4]s)", err, os.Geteuid(), another, quoted)
	}
	return err
}
