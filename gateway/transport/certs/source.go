package certs

import (
	"cmp"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"log/slog"
	"sync/atomic"
	"time"
)

// Files names the TLS files for one side of a connection. Only Cert and Key are required.
type Files struct{ Cert, Key, Authorities, Revocations File }

// Set is an immutable snapshot of the content of Files.
type Set struct {
	Certificate *tls.Certificate
	Authorities *x509.CertPool       // nil if there is no CA file
	Expiries    map[string]time.Time // keyed by the setting that names the file

	revoked       *revocations // nil if there is no CA file
	authorityText []byte
	digest        [3][sha256.Size]byte // digests of the certificate, the key and the CAs
	revokedDigest [2][sha256.Size]byte // digests of the lists, and of the CAs that verified them
}

// Source holds the latest valid content of Files.
type Source struct {
	files    Files
	log      *slog.Logger
	current  atomic.Pointer[Set]
	unusable atomic.Pointer[error] // why the revocation file is not in use; nil if it is

	// These fields belong to the goroutine that calls Refresh.
	failure  string    // the error of the previous Refresh
	reported bool      // the error has been logged
	warned   time.Time // when an expiry warning was last logged
	copy     listCopy
}

const (
	// warnBefore is how long before a certificate's expiry the daily warnings begin.
	warnBefore = 14 * day
	day        = 24 * time.Hour
)

// Open reads the files, and fails if they cannot be used now.
func Open(files Files, log *slog.Logger, now time.Time) (*Source, error) {
	return OpenKeeping(files, "", log, now)
}

// OpenKeeping is like Open, but the source copies its revocation lists to a file, so that they
// survive a restart.
func OpenKeeping(files Files, copyPath string, log *slog.Logger, now time.Time) (*Source, error) {
	s := &Source{files: files, log: log}
	if copyPath != "" && files.Revocations.Path != "" {
		s.copy.path = copyPath
		s.current.Store(&Set{revoked: s.copy.read(log)})
	}
	if _, ofCertificates, ofLists := s.load(now); ofCertificates != nil || ofLists != nil {
		return nil, errors.Join(ofCertificates, ofLists)
	}
	return s, nil
}

// Current returns the Set that new connections use.
func (s *Source) Current() *Set { return s.current.Load() }

// Refresh reloads the files if they have changed and are valid, and warns about an approaching
// expiry. It must not be called concurrently.
func (s *Source) Refresh(now time.Time) {
	changed, ofCertificates, ofLists := s.load(now)
	if ofLists == nil {
		s.unusable.Store(nil)
	}
	switch err := errors.Join(ofCertificates, ofLists); {
	case err == nil:
		s.failure = ""
	case err.Error() != s.failure:
		// The certificate and the key are rarely replaced at the same instant, so report only an error
		// that persists.
		s.failure, s.reported = err.Error(), false
	case !s.reported:
		s.reported = true
		if ofLists != nil {
			s.unusable.Store(&ofLists)
		}
		s.log.Error("cannot reload the TLS files; still using the previous ones", "error", err)
	}
	set := s.Current()
	if changed {
		s.warned = time.Time{}
		leaf := set.Certificate.Leaf
		s.log.Info("the TLS files were read again", "file", s.files.Cert.Path, "subject", leaf.Subject.String(), "expires", leaf.NotAfter)
	}
	if now.Sub(s.warned) < day {
		return
	}
	for setting, expiry := range set.Expiries {
		if expiry.Sub(now) < warnBefore {
			s.warned = now
			s.log.Warn("a certificate of "+setting+" must be renewed", "expires", expiry)
		}
	}
}

// load reads the certificates and the revocation lists independently, so that a bad list cannot
// keep a removed CA trusted, and a bad key cannot delay a revocation.
func (s *Source) load(now time.Time) (changed bool, ofCertificates, ofLists error) {
	old := cmp.Or(s.Current(), &Set{})
	set, ofCertificates := s.files.loadCertificates(old, now)
	if set.Certificate != nil && s.files.Revocations.Path != "" {
		set, ofLists = s.files.loadRevocations(set)
	}
	if set.Certificate != nil && ofLists == nil {
		s.copy.update(set.revoked, s.log)
	}
	s.current.Store(set)
	return set != old, ofCertificates, ofLists
}

// loadCertificates returns old unless the files are changed and valid. It compares content and not
// modification times, because a copy or a swapped symbolic link may keep the time.
func (f Files) loadCertificates(old *Set, now time.Time) (_ *Set, err error) {
	set := *old
	var texts [3][]byte
	for i, file := range []File{f.Cert, f.Key, f.Authorities} {
		if texts[i], err = file.read(); err != nil {
			return old, err
		}
		set.digest[i] = sha256.Sum256(texts[i])
	}
	if set.digest == old.digest {
		return old, nil
	}
	set.Expiries, set.authorityText = map[string]time.Time{}, texts[2]
	if set.Certificate, set.Expiries[f.Cert.Setting], err = parsePair(f.Cert, f.Key, texts[0], texts[1], now); err != nil {
		return old, err
	}
	if ca := f.Authorities; ca.Path != "" {
		if set.Authorities, set.Expiries[ca.Setting], err = parseAuthorities(ca, texts[2], now); err != nil {
			return old, err
		}
	}
	return &set, nil
}

func (f Files) loadRevocations(old *Set) (*Set, error) {
	text, err := f.Revocations.read()
	set := *old
	set.revokedDigest = [2][sha256.Size]byte{sha256.Sum256(text), old.digest[2]}
	if err != nil || set.revokedDigest == old.revokedDigest {
		return old, err
	}
	if set.revoked, err = parseRevocations(f, text, old.authorityText, cmp.Or(old.revoked, &revocations{}).lists); err != nil {
		return old, err
	}
	return &set, nil
}
