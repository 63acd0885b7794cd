//go:build !linux

package restored

import (
	"fmt"

	"golang.org/x/sys/unix"
)

// birthOf returns the number of a file. macOS copies the time of its creation, and gives no number
// twice.
func birthOf(file string) string {
	var st unix.Stat_t
	if unix.Stat(file, &st) != nil {
		return ""
	}
	return fmt.Sprint(st.Ino)
}
