//go:build !linux || portable

package container

import "errors"

func readNetwork() (network, error) {
	return network{}, errors.New("container networks are recognized on Linux only")
}
