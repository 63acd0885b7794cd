//go:build !linux || portable

package harness

import "errors"

func inSpace(string, func()) error { return errors.New("only Linux has network namespaces") }
