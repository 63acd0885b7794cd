package oauth

import (
	"bytes"
	"crypto/rsa"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"

	"github.com/go-jose/go-jose/v4"

	"github.com/polylog-broker/polylog/gateway/transport/certs"
	"github.com/polylog-broker/polylog/internal/textfile"
)

const (
	keySetMax  = 1 << 20
	rsaBitsMin = 2048
)

var errNoKeys = fmt.Errorf("it holds no public key for signatures (RSA of at least %d bits, EC or Ed25519)", rsaBitsMin)

// readKeys reads a file with a key set, or with public keys and certificates in PEM format.
func readKeys(name string) (keys []jose.JSONWebKey, err error) {
	text, err := textfile.Read(name, keySetMax)
	switch {
	case err != nil:
		return nil, fmt.Errorf("oauth.keys: %w", err)
	case bytes.Contains(text, []byte("-----BEGIN ")):
		keys, err = parsePEM(text)
	default:
		keys, err = parseKeySet(text)
	}
	if err != nil {
		return nil, fmt.Errorf("oauth.keys: %s: %w", name, err)
	}
	return keys, nil
}

// parseKeySet skips the keys that it cannot use, as RFC 7517 asks.
func parseKeySet(text []byte) (keys []jose.JSONWebKey, err error) {
	var set struct{ Keys []json.RawMessage }
	if json.Unmarshal(text, &set) != nil {
		return nil, fmt.Errorf("it is not a JSON Web Key Set of at most %d bytes", keySetMax)
	}
	for _, raw := range set.Keys {
		var key jose.JSONWebKey
		if key.UnmarshalJSON(raw) == nil && isUsable(key) {
			keys = append(keys, key)
		}
	}
	if len(keys) == 0 {
		return nil, errNoKeys
	}
	return keys, nil
}

func parsePEM(text []byte) (keys []jose.JSONWebKey, err error) {
	blocks, _, err := certs.Decode(text)
	if err != nil {
		return nil, fmt.Errorf("it %w", err)
	}
	for _, block := range blocks {
		var key jose.JSONWebKey
		switch block.Type {
		case "PUBLIC KEY":
			key.Key, err = x509.ParsePKIXPublicKey(block.Bytes)
		case "RSA PUBLIC KEY":
			key.Key, err = x509.ParsePKCS1PublicKey(block.Bytes)
		case "CERTIFICATE":
			var c *x509.Certificate
			if c, err = x509.ParseCertificate(block.Bytes); err == nil {
				key.Key = c.PublicKey
			}
		default:
			err = errors.New("it may hold only public keys and certificates")
		}
		if err != nil {
			return nil, err
		}
		if isUsable(key) {
			keys = append(keys, key)
		}
	}
	if len(keys) == 0 {
		return nil, errNoKeys
	}
	return keys, nil
}

func isUsable(key jose.JSONWebKey) bool {
	if r, is := key.Key.(*rsa.PublicKey); is && r.N.BitLen() < rsaBitsMin {
		return false
	}
	return key.IsPublic() && (key.Use == "" || key.Use == "sig")
}
