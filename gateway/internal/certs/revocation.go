package certs

import (
	"bytes"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"slices"
	"time"
)

// revocations is the content of a file of certificate revocation lists (RFC 5280). It is immutable.
type revocations struct {
	serials    map[issuedSerial]bool
	nextUpdate time.Time // the earliest of all lists, or zero
}

type issuedSerial struct{ issuer, serial string }

// parseRevocations refuses a list that none of the authorities has signed. Such a list is probably
// the wrong file, and would silently revoke nothing.
func parseRevocations(files Files, text, authorityText []byte) (*revocations, error) {
	authorities, err := files.Authorities.certificates(authorityText)
	f, blocks := files.Revocations, []*pem.Block{{Bytes: text}}
	if err == nil && bytes.Contains(text, []byte("-----BEGIN ")) {
		blocks, err = f.blocks(text, "CRL")
	}
	if err != nil {
		return nil, err
	}
	r := &revocations{serials: map[issuedSerial]bool{}}
	for _, block := range blocks {
		list, err := x509.ParseRevocationList(block.Bytes)
		if err != nil {
			return nil, f.errorf("is not a version 2 CRL in PEM or DER format (OpenSSL needs its setting crlnumber): %w", err)
		}
		if len(list.Raw) != len(block.Bytes) {
			return nil, f.errorf("has data after a CRL; use PEM format for several lists")
		}
		signers := slices.DeleteFunc(slices.Clone(authorities), func(ca *x509.Certificate) bool {
			return ca.CheckSignature(list.SignatureAlgorithm, list.RawTBSRevocationList, list.Signature) != nil
		})
		if len(signers) == 0 {
			return nil, f.errorf("holds a CRL from %q that is not signed by any CA in %s; add that CA", list.Issuer, files.Authorities.Setting)
		}
		for _, ca := range signers {
			issuer := string(ca.RawSubject)
			for _, entry := range list.RevokedCertificateEntries {
				r.serials[issuedSerial{issuer, entry.SerialNumber.String()}] = true
			}
		}
		if next := list.NextUpdate; !next.IsZero() && (r.nextUpdate.IsZero() || next.Before(r.nextUpdate)) {
			r.nextUpdate = next
		}
	}
	return r, nil
}

// check fails if a client's certificate, or a CA above it, is revoked. r may be nil.
func (r *revocations) check(chains [][]*x509.Certificate) error {
	if r == nil {
		return nil
	}
	for _, c := range slices.Concat(chains...) {
		if r.serials[issuedSerial{string(c.RawIssuer), c.SerialNumber.String()}] {
			return fmt.Errorf("the certificate %.200q with the serial number %X is revoked", c.Subject, c.SerialNumber)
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
			go c.Close() // it may wait for a client that does not read
		}
	}
}
