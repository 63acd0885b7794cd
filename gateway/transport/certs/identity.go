package certs

import (
	"crypto/tls"
	"sync"
	"time"
)

// Identity is a client's certificate, which is read from its files for each connection. If the
// files become unusable, as in the middle of a renewal, the previous certificate stays in use until
// it expires. Its methods may be called from any goroutine.
type Identity struct {
	Cert, Key File

	mu   sync.Mutex
	last *tls.Certificate
}

// Reload reads the files, and returns why they are unusable.
func (i *Identity) Reload() error {
	i.mu.Lock()
	defer i.mu.Unlock()
	pair, err := ReadPair(i.Cert, i.Key)
	if err == nil {
		i.last = pair
	}
	return err
}

// Current returns the certificate for a new connection.
func (i *Identity) Current() (*tls.Certificate, error) {
	err := i.Reload() // the gateway logs unusable files
	i.mu.Lock()
	defer i.mu.Unlock()
	if err != nil && (i.last == nil || time.Now().After(i.last.Leaf.NotAfter)) {
		return nil, err
	}
	return i.last, nil
}
