package certs

import (
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/polylog-broker/polylog/internal/textfile"
)

// fileMax limits a file's size. It is several times the size of a bundle of all public CAs.
const fileMax = 2 << 20

// File is a PEM file and the setting that names it.
type File struct{ Setting, Path string }

func (f File) read() ([]byte, error) {
	if f.Path == "" {
		return nil, nil
	}
	text, err := textfile.ReadRaw(f.Path, fileMax)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", f.Setting, err)
	}
	return text, nil
}

func (f File) errorf(format string, args ...any) error {
	return fmt.Errorf("%s: %s "+format, append([]any{f.Setting, f.Path}, args...)...)
}

// blocks returns the PEM blocks whose type ends with kind.
func (f File) blocks(text []byte, kind string) ([]*pem.Block, error) {
	found, _, err := Decode(text)
	if err != nil {
		return nil, f.errorf("%w", err)
	}
	if found = slices.DeleteFunc(found, func(b *pem.Block) bool { return !strings.HasSuffix(b.Type, kind) }); len(found) == 0 {
		return nil, f.errorf("holds no %s", strings.ToLower(kind))
	}
	return found, nil
}

func (f File) certificates(text []byte) ([]*x509.Certificate, error) {
	blocks, err := f.blocks(text, "CERTIFICATE")
	if err != nil {
		return nil, err
	}
	all := make([]*x509.Certificate, len(blocks))
	for i, b := range blocks {
		if all[i], err = x509.ParseCertificate(b.Bytes); err != nil {
			return nil, f.errorf("has a broken certificate (number %d): %w", i+1, err)
		}
	}
	return all, nil
}

// checkDates fails if the certificate is not valid now.
func (f File) checkDates(c *x509.Certificate, now time.Time) error {
	switch {
	case now.After(c.NotAfter):
		return f.errorf("holds the certificate %q, which expired at %s", c.Subject, c.NotAfter.Format(time.RFC3339))
	case now.Before(c.NotBefore):
		return f.errorf("holds the certificate %q, which is not valid before %s; is the clock right?", c.Subject, c.NotBefore.Format(time.RFC3339))
	}
	return nil
}

// firstExpiry returns the earliest expiry among the certificates that are still valid, or the zero
// time. Expired ones are ignored, because bundles keep them next to their successors.
func firstExpiry(all []*x509.Certificate, now time.Time) (first time.Time) {
	for _, c := range all {
		if !now.After(c.NotAfter) && (first.IsZero() || c.NotAfter.Before(first)) {
			first = c.NotAfter
		}
	}
	return first
}

// ReadPair returns a certificate that is valid now, with its chain and key.
func ReadPair(cert, key File) (*tls.Certificate, error) {
	certText, certErr := cert.read()
	keyText, keyErr := key.read()
	if err := cmp.Or(certErr, keyErr); err != nil {
		return nil, err
	}
	pair, _, err := parsePair(cert, key, certText, keyText, time.Now())
	return pair, err
}

// parsePair returns a valid certificate with its chain and key, and the chain's expiry.
func parsePair(cert, key File, certText, keyText []byte, now time.Time) (*tls.Certificate, time.Time, error) {
	chain, err := cert.certificates(certText)
	if err != nil {
		return nil, time.Time{}, err
	}
	keys, err := key.blocks(keyText, "PRIVATE KEY")
	if err != nil {
		return nil, time.Time{}, err
	}
	if keys[0].Type == "ENCRYPTED PRIVATE KEY" || keys[0].Headers["DEK-Info"] != "" {
		return nil, time.Time{}, key.errorf("is protected by a password; store the key without one (openssl pkey)")
	}
	var chainText []byte
	for _, c := range chain {
		chainText = append(chainText, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: c.Raw})...)
	}
	pair, err := tls.X509KeyPair(chainText, pem.EncodeToMemory(keys[0]))
	if err != nil {
		return nil, time.Time{}, key.errorf("is not the key of %q, the first certificate in %s: %w", chain[0].Subject, cert.Path, err)
	}
	return &pair, firstExpiry(chain, now), cert.checkDates(chain[0], now)
}

// parseAuthorities returns a bundle's certificates, and their earliest expiry.
func parseAuthorities(f File, text []byte, now time.Time) (*x509.CertPool, time.Time, error) {
	all, err := f.certificates(text)
	if err != nil {
		return nil, time.Time{}, err
	}
	expiry := firstExpiry(all, now)
	if expiry.IsZero() {
		return nil, expiry, f.checkDates(all[0], now)
	}
	pool := x509.NewCertPool()
	for _, c := range all {
		pool.AddCert(c)
	}
	return pool, expiry, nil
}

// ReadAuthorities returns the certificates of a file, for a client that verifies a server.
func ReadAuthorities(f File) (*x509.CertPool, error) {
	text, err := f.read()
	if err != nil {
		return nil, err
	}
	pool, _, err := parseAuthorities(f, text, time.Now())
	return pool, err
}
