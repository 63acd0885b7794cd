package oauth

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/go-jose/go-jose/v4"

	"github.com/polylog-broker/polylog/gateway/config"
	"github.com/polylog-broker/polylog/viewlayer/access"
)

const (
	// loadPause is the minimum interval between two loads, so that clients cannot flood the issuer.
	loadPause = 2 * time.Second
	// waitMax bounds a login's wait for keys. It is less than the time that clients have for a login.
	waitMax = loadPause + fetchTimeout
	// keysAge is the age at which keys are reloaded, so that a withdrawn key stops working.
	keysAge = 10 * time.Minute
	// retryPause replaces keysAge after a failed load.
	retryPause = 15 * time.Second
)

type keyring struct {
	load func() ([]jose.JSONWebKey, error)
	log  *slog.Logger

	mu       sync.Mutex
	keys     []jose.JSONWebKey
	failure  error         // the error of the last load
	tried    time.Time     // when the last load began
	pending  chan struct{} // closed when the requested load has ended; nil if none is requested
	hasBegun bool          // the requested load no longer waits for loadPause
}

func openKeyring(s config.OAuth, log *slog.Logger) (_ *keyring, err error) {
	k := &keyring{log: log}
	if s.Keys == "" {
		f, err := newFetcher(s)
		k.load = f.fetch
		return k, err
	}
	k.load = func() ([]jose.JSONWebKey, error) { return readKeys(s.Keys) }
	k.keys, err = k.load()
	return k, err
}

// verify returns the payload of a token that one of the keys has signed. The issuer may have just
// rotated its keys, so a token is rejected only after a successful load that began after the token
// arrived. Without such a load, the error is access.ErrUndecided.
func (k *keyring) verify(signed *jose.JSONWebSignature) ([]byte, error) {
	keys, _ := k.current()
	payload, err := verifyWith(keys, signed)
	if err == nil {
		return payload, nil
	}
	timeout := time.After(waitMax)
	for isSecond := false; ; isSecond = true {
		done, hasBegun := k.request()
		select {
		case <-done:
		case <-timeout:
			return nil, fmt.Errorf("%w: the issuer's keys did not arrive within %v", access.ErrUndecided, waitMax)
		}
		keys, failure := k.current()
		switch payload, err = verifyWith(keys, signed); {
		case err != nil && failure != nil:
			return nil, fmt.Errorf("%w: loading the issuer's keys: %w", access.ErrUndecided, failure)
		case err == nil || !hasBegun || isSecond:
			return payload, err
		}
	}
}

// current returns the known keys, and the error of the last load.
func (k *keyring) current() ([]jose.JSONWebKey, error) {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.keys, k.failure
}

// refresh loads the keys if they are old, or if the last load has failed.
func (k *keyring) refresh(ctx context.Context) {
	k.mu.Lock()
	isDue := k.failure != nil || time.Since(k.tried) >= keysAge
	k.mu.Unlock()
	if isDue {
		done, _ := k.request()
		select {
		case <-done:
		case <-ctx.Done():
		}
	}
}

// request asks for a load. Concurrent callers share one.
func (k *keyring) request() (done <-chan struct{}, hasBegun bool) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.pending == nil {
		k.pending = make(chan struct{})
		time.AfterFunc(max(loadPause-time.Since(k.tried), 0), k.reload)
	}
	return k.pending, k.hasBegun
}

func (k *keyring) reload() {
	k.mu.Lock()
	k.tried, k.hasBegun = time.Now(), true
	k.mu.Unlock()
	keys, err := k.load()
	if err != nil {
		k.log.Warn("the issuer's keys could not be loaded; the cached keys stay in use", "error", err)
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	if err == nil {
		k.keys = keys
	}
	close(k.pending)
	k.failure, k.pending, k.hasBegun = err, nil, false
}

// verifyWith tries the keys that match the token's header. A key without an id matches every id.
func verifyWith(keys []jose.JSONWebKey, signed *jose.JSONWebSignature) ([]byte, error) {
	header := signed.Signatures[0].Header
	keys = slices.DeleteFunc(slices.Clone(keys), func(key jose.JSONWebKey) bool {
		return key.KeyID != "" && header.KeyID != "" && key.KeyID != header.KeyID || key.Algorithm != "" && key.Algorithm != header.Algorithm
	})
	if len(keys) == 0 {
		return nil, fmt.Errorf("the issuer has no key %.100q for %s", header.KeyID, header.Algorithm)
	}
	for _, key := range keys {
		if payload, err := signed.Verify(key.Key); err == nil {
			return payload, nil
		}
	}
	return nil, errors.New("the token's signature does not match the issuer's key")
}
