package oauth

import (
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
	// loadPause is the least time between two loads, so that clients cannot flood the issuer.
	loadPause = time.Minute
	// firstPause replaces loadPause while there are no keys: the issuer may start after the broker.
	firstPause = 2 * time.Second
	// keysAge is after how long keys are loaded again, so that a withdrawn key stops working.
	keysAge = 10 * time.Minute
)

// keyring holds the issuer's public keys.
type keyring struct {
	load func() ([]jose.JSONWebKey, error)
	log  *slog.Logger

	mu      sync.Mutex
	keys    []jose.JSONWebKey
	failed  bool          // the last load has failed
	tried   time.Time     // when the last load began
	loading chan struct{} // closed when that load has ended
}

func openKeyring(s config.OAuth, log *slog.Logger) (_ *keyring, err error) {
	k := &keyring{log: log, loading: make(chan struct{})}
	close(k.loading)
	if s.Keys == "" {
		k.load, err = fetcher(s.JWKSURL, s.CA)
		return k, err
	}
	k.load = func() ([]jose.JSONWebKey, error) { return readKeys(s.Keys) }
	k.keys, err = k.load()
	return k, err
}

// verify returns the payload of a token that one of the keys has signed. Only a token that the
// known keys do not verify waits for a load.
func (k *keyring) verify(signed *jose.JSONWebSignature, now time.Time) ([]byte, error) {
	keys, _ := k.current(now, keysAge)
	payload, err := verifyWith(keys, signed)
	if err == nil {
		return payload, nil
	}
	_, loading := k.current(now, loadPause)
	<-loading
	if latest, _ := k.current(now, keysAge); len(latest) > 0 && (len(keys) == 0 || &latest[0] != &keys[0]) {
		return verifyWith(latest, signed)
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.failed { // the issuer may have a key that is not known here
		return nil, fmt.Errorf("%w: %w", access.ErrUndecided, err)
	}
	return nil, err
}

// current returns the keys, and begins a load if the last one began longer ago than age.
func (k *keyring) current(now time.Time, age time.Duration) ([]jose.JSONWebKey, <-chan struct{}) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if len(k.keys) == 0 {
		age = firstPause
	}
	select {
	case <-k.loading:
		if now.Sub(k.tried).Abs() >= age {
			k.tried, k.loading = now, make(chan struct{})
			go k.reload(k.loading)
		}
	default:
	}
	return k.keys, k.loading
}

func (k *keyring) reload(done chan<- struct{}) {
	defer close(done)
	keys, err := k.load()
	if err != nil {
		k.log.Warn("the issuer's keys could not be loaded; those that are known stay in use", "error", err)
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	k.failed = err != nil
	if err == nil {
		k.keys = keys
	}
}

// verifyWith tries the keys that the token's header fits. A key without an id fits every id.
func verifyWith(keys []jose.JSONWebKey, signed *jose.JSONWebSignature) ([]byte, error) {
	if len(keys) == 0 {
		return nil, errors.New("the issuer's keys could not be fetched from oauth.jwks_url")
	}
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
	return nil, errors.New("the token's signature is not the issuer's")
}
