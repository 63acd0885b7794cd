package certs

import (
	"cmp"
	"crypto/x509"
	"fmt"
	"slices"
	"sync/atomic"
	"time"
)

// revocations holds the certificate revocation lists (RFC 5280) in use. Only the field unlisted is
// mutable.
type revocations struct {
	issuers  map[string]bool                  // the names of the CAs that have a verified list
	unlisted atomic.Pointer[x509.Certificate] // a client certificate that was issued by a CA without a list
	// unverified holds the lists whose CA was removed from the CA file. A new CA of the same name may
	// reuse serial numbers, so such a list applies only to a client whose own CA has signed it.
	unverified map[issuedSerial][]*x509.RevocationList

	serials    map[issuedSerial]bool
	lists      []*x509.RevocationList // the newest list of each series
	nextUpdate time.Time              // the earliest next update among those lists, or zero
	setback    error                  // names a list that is still in use although the file no longer has it
}

type issuedSerial struct{ issuer, serial string }

// parseRevocations returns the lists of a file, and the earlier ones that the file does not
// supersede. It refuses a list that none of the authorities has signed. Such a list is probably the
// wrong file, and would silently revoke nothing.
func parseRevocations(files Files, text, authorityText []byte, earlier []*x509.RevocationList) (*revocations, error) {
	f := files.Revocations
	authorities, caErr := files.Authorities.certificates(authorityText)
	lists, err := f.lists(text)
	if err = cmp.Or(caErr, err); err != nil {
		return nil, err
	}
	r := &revocations{issuers: map[string]bool{}, serials: map[issuedSerial]bool{}, unverified: map[issuedSerial][]*x509.RevocationList{}}
	newest := map[series]*crl{}
	for _, list := range lists {
		l := verifyList(list, authorities)
		if l == nil {
			return nil, f.errorf("holds a CRL from %q that is not signed by any CA in %s; add that CA", list.Issuer, files.Authorities.Setting)
		}
		// An older list applies too, because a CA that has lost its counter can still revoke
		// certificates.
		r.revoke(l)
		if l.isNewerThan(newest[l.series]) {
			newest[l.series] = l
		}
	}
	for _, list := range earlier {
		l := verifyList(list, authorities)
		if l == nil {
			r.keepWithoutCA(list)
			continue
		}
		complete := l.series
		complete.isDelta = false
		if !l.isNewerThan(newest[l.series]) || !l.isNewerThan(newest[complete]) {
			continue
		}
		fault := "has an older CRL"
		if newest[l.series] == nil {
			fault = "lacks the CRL"
		}
		r.setback = f.errorf("%s from %q, so the one of %s stays in use", fault, l.Issuer, l.ThisUpdate.Format(time.RFC3339))
		r.revoke(l)
		newest[l.series] = l
	}
	for _, l := range newest {
		r.lists = append(r.lists, l.RevocationList)
		if next := l.NextUpdate; !next.IsZero() && (r.nextUpdate.IsZero() || next.Before(r.nextUpdate)) {
			r.nextUpdate = next
		}
	}
	return r, nil
}

func (r *revocations) revoke(l *crl) {
	for _, ca := range l.signers {
		issuer := string(ca.RawSubject)
		r.issuers[issuer] = true
		for _, entry := range l.RevokedCertificateEntries {
			r.serials[issuedSerial{issuer, entry.SerialNumber.String()}] = true
		}
	}
}

// keepWithoutCA keeps an earlier list whose CA was removed from the CA file, because clients can
// still send an intermediate CA themselves.
func (r *revocations) keepWithoutCA(list *x509.RevocationList) {
	r.lists = append(r.lists, list)
	for _, entry := range list.RevokedCertificateEntries {
		key := issuedSerial{string(list.RawIssuer), entry.SerialNumber.String()}
		r.unverified[key] = append(r.unverified[key], list)
	}
}

// RevokedError means that a client's certificate, or a CA above it, is revoked.
type RevokedError struct{ client, revoked *x509.Certificate }

func (e *RevokedError) Error() string {
	return fmt.Sprintf("the certificate %.200q with the serial number %X is revoked", e.revoked.Subject, e.revoked.SerialNumber)
}

// User returns the name in the client's certificate, for a value of tls.name_from.
func (e *RevokedError) User(nameFrom string) string { return nameOf(e.client, nameFrom) }

// check fails if a client's certificate, or a CA above it, is revoked. r may be nil.
func (r *revocations) check(chains [][]*x509.Certificate) error {
	if r == nil {
		return nil
	}
	for _, chain := range chains {
		for i, c := range chain {
			key, ca := issuedSerial{string(c.RawIssuer), c.SerialNumber.String()}, chain[min(i+1, len(chain)-1)]
			if r.serials[key] || slices.ContainsFunc(r.unverified[key], func(l *x509.RevocationList) bool { return hasSigned(ca, l) }) {
				return &RevokedError{chain[0], c}
			}
		}
		// A new node has no earlier lists to compare the file with.
		if len(chain) > 1 && !r.issuers[string(chain[0].RawIssuer)] {
			r.unlisted.Store(chain[0])
		}
	}
	return nil
}

// CheckRevocations returns why recent revocations may be missing, or nil. An outdated list stays in
// use, because rejecting every client would turn a late renewal into an outage.
func (s *Source) CheckRevocations(now time.Time) error {
	switch r, unusable := s.Current().revoked, s.unusable.Load(); {
	case r == nil:
	case unusable != nil:
		return *unusable
	case r.setback != nil:
		return r.setback
	case r.unlisted.Load() != nil:
		c := r.unlisted.Load()
		return s.files.Revocations.errorf("lacks a CRL from %.200q, which has issued the client's certificate %.200q", c.Issuer, c.Subject)
	case !r.nextUpdate.IsZero() && now.After(r.nextUpdate):
		return s.files.Revocations.errorf("was due for an update at %s", r.nextUpdate.Format(time.RFC3339))
	}
	return nil
}

// watch registers a connection for CloseRevoked. It checks the chains again, because the lists may
// have changed during the handshake.
func (s *Server) watch(c *Conn, chains [][]*x509.Certificate) error {
	if s.Source.Current().revoked == nil {
		return nil
	}
	c.chains = chains
	s.watched.Store(c, nil)
	return s.Source.Current().revoked.check(chains)
}

// CloseRevoked disconnects the clients whose certificates were revoked after their handshake. One
// goroutine at a time may call it.
func (s *Server) CloseRevoked() {
	set := s.Source.Current()
	if set == s.swept {
		return
	}
	s.swept = set
	for key := range s.watched.Range {
		c := key.(*Conn)
		if err := set.revoked.check(c.chains); err != nil {
			s.Source.log.Warn("a client was disconnected: "+err.Error(), "from", c.RemoteAddr().String())
			go c.Close() // Close may block on a client that does not read
		}
	}
}
