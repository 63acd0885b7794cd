//go:build !linux || portable

package server

// notifySystemd does nothing, because only Linux has systemd.
func notifySystemd(_, _ string) error { return nil }
