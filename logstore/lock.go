package logstore

// CheckUnlocked fails with vfs.ErrLocked if a store has the directory open. It makes the directory
// if there is none.
func CheckUnlocked(dir string) error {
	r, err := lockRestore(nil, dir)
	if err != nil {
		return err
	}
	return r.lock.Close()
}
