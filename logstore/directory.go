package logstore

import "github.com/polylog-broker/polylog/logstore/vfs"

// CheckUnlocked fails with vfs.ErrLocked if a store has the directory open. It makes the directory
// if there is none.
func CheckUnlocked(dir string) error {
	r, err := lockRestore(nil, dir)
	if err != nil {
		return err
	}
	return r.lock.Close()
}

// CheckHoldsLog returns why a directory is not that of a log. It creates nothing.
func CheckHoldsLog(dir string) error { return holdsLog(vfs.OS, dir) }
