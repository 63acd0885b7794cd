//go:build !linux

package restored

import (
	"fmt"

	"golang.org/x/sys/unix"
)

// birthOf returns a file's inode number. macOS preserves the creation time in copies, but never
// reuses a number.
func birthOf(file string) string {
	var st unix.Stat_t
	if unix.Stat(file, &st) != nil {
		return ""
	}
	return fmt.Sprint(st.Ino)
}
