package certs

import (
	"bytes"
	"crypto/tls"
	"net/http"
	"sync"
	"time"
)

// Trust is a client's TLS configuration whose CAs are reloaded from a file. If the file becomes
// unusable, the previous CAs stay in use. Its methods may be called from any goroutine.
type Trust struct {
	file File

	mu     sync.Mutex
	text   []byte
	config *tls.Config
}

// OpenTrust adds the CAs of a file to a configuration. Without a path, the system's CAs apply.
func OpenTrust(f File, base *tls.Config) (*Trust, error) {
	t := &Trust{file: f, config: base}
	return t, t.Reload()
}

// Reload reads the file, and returns why it is unusable.
func (t *Trust) Reload() error {
	t.mu.Lock()
	defer t.mu.Unlock()
	text, err := t.file.read()
	if err != nil || t.file.Path == "" || t.text != nil && bytes.Equal(text, t.text) {
		return err
	}
	config := t.config.Clone()
	if config.RootCAs, _, err = parseAuthorities(t.file, text, time.Now()); err == nil {
		t.text, t.config = text, config
	}
	return err
}

// Config returns the configuration for a new connection. The caller must not change it.
func (t *Trust) Config() *tls.Config {
	_ = t.Reload() // the gateway logs an unusable file
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.config
}

// Transport returns a transport like base that reuses no connection after a change of the CAs.
func (t *Trust) Transport(base *http.Transport) http.RoundTripper {
	base.TLSClientConfig = t.Config()
	return &transport{trust: t, current: base}
}

type transport struct {
	trust *Trust

	mu      sync.Mutex
	current *http.Transport
}

func (t *transport) RoundTrip(r *http.Request) (*http.Response, error) {
	t.mu.Lock()
	if config := t.trust.Config(); config != t.current.TLSClientConfig {
		t.current.CloseIdleConnections()
		t.current = t.current.Clone()
		t.current.TLSClientConfig = config
	}
	current := t.current
	t.mu.Unlock()
	return current.RoundTrip(r)
}
