package certs

import (
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"log/slog"
	"sync/atomic"
	"time"
)

// Files are the files of one side of a connection. Only Cert and Key must have a path.
type Files struct{ Cert, Key, Authorities, Revocations File }

// Set is the content of Files at one time. It is immutable.
type Set struct {
	Certificate *tls.Certificate
	Authorities *x509.CertPool       // nil without that file
	Expiries    map[string]time.Time // by the setting that names the file

	revoked *revocations // nil without that file
	digest  [4][sha256.Size]byte
}

// Source holds the latest valid content of Files.
type Source struct {
	files    Files
	log      *slog.Logger
	current  atomic.Pointer[Set]
	unusable atomic.Pointer[error] // why the files are not in use; nil if they are

	// These belong to the goroutine that calls Refresh.
	failure  string    // of the previous Refresh
	reported bool      // failure is in the log
	warned   time.Time // of an expiry
}

const (
	// warnBefore is how long before a certificate expires the log begins to warn, once a day.
	warnBefore = 14 * day
	day        = 24 * time.Hour
)

// Open reads the files, and fails if they cannot be used now.
func Open(files Files, log *slog.Logger, now time.Time) (*Source, error) {
	s := &Source{files: files, log: log}
	if _, err := s.load(now); err != nil {
		return nil, err
	}
	return s, nil
}

// Current returns what new connections use.
func (s *Source) Current() *Set { return s.current.Load() }

// Refresh takes the files' content if it has changed and is valid, and warns of an expiry. One
// goroutine at a time may call it.
func (s *Source) Refresh(now time.Time) {
	changed, err := s.load(now)
	switch {
	case err == nil:
		s.failure = ""
		s.unusable.Store(nil)
	case err.Error() != s.failure:
		// Certificate and key are seldom replaced at the same instant, so a failure must last.
		s.failure, s.reported = err.Error(), false
	case !s.reported:
		s.reported = true
		s.unusable.Store(&err)
		s.log.Error("the TLS files cannot be used, so their previous content stays in use", "error", err)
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

// load compares content and not modification times, which copies and swapped links may keep.
func (s *Source) load(now time.Time) (changed bool, err error) {
	f, set := s.files, &Set{Expiries: map[string]time.Time{}}
	var texts [4][]byte
	for i, file := range []File{f.Cert, f.Key, f.Authorities, f.Revocations} {
		if texts[i], err = file.read(); err != nil {
			return false, err
		}
		set.digest[i] = sha256.Sum256(texts[i])
	}
	if old := s.Current(); old != nil && old.digest == set.digest {
		return false, nil
	}
	if set.Certificate, set.Expiries[f.Cert.Setting], err = parsePair(f.Cert, f.Key, texts[0], texts[1], now); err != nil {
		return false, err
	}
	if ca := f.Authorities; ca.Path != "" {
		if set.Authorities, set.Expiries[ca.Setting], err = parseAuthorities(ca, texts[2], now); err != nil {
			return false, err
		}
	}
	if f.Revocations.Path != "" {
		if set.revoked, err = parseRevocations(f, texts[3], texts[2]); err != nil {
			return false, err
		}
	}
	s.current.Store(set)
	return true, nil
}
