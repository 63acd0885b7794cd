//go:build !linux || portable

package server

// lockHolder returns 0, which means unknown. Only Linux lists the holders of file locks.
func lockHolder(string) int { return 0 }
