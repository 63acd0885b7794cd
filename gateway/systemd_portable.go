//go:build !linux || portable

package gateway

// notifySystemd does nothing, because only Linux has systemd.
func notifySystemd(_, _ string) error { return nil }
