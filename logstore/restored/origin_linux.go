package restored

import (
	"fmt"

	"golang.org/x/sys/unix"
)

// birthOf identifies a file. It prefers the creation time, because inode numbers are reused.
func birthOf(file string) string {
	var st unix.Statx_t
	if err := unix.Statx(unix.AT_FDCWD, file, 0, unix.STATX_BTIME|unix.STATX_INO, &st); err != nil {
		return ""
	} else if st.Mask&unix.STATX_BTIME == 0 {
		return fmt.Sprint(st.Ino)
	}
	return fmt.Sprint(st.Btime.Sec, st.Btime.Nsec)
}
