package cluster

import (
	"crypto/ed25519"
	"crypto/hkdf"
	"crypto/rand"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/hex"
	"fmt"
	"math/big"
	"time"

	"golang.org/x/crypto/argon2"
)

// This file derives keys from the cluster's secret. Nodes of all releases must get the same keys,
// so none of its constants may ever change. The reasons are in
// docs/internals/decisions/0370-the-secret-is-the-certificate.md.

// Anyone who reaches a node gets its public key, and can test guesses of the secret against it.
// These parameters of Argon2id make a guess as expensive as a node's start can afford.
const (
	stretchPasses = 3
	stretchKiB    = 32 << 10
	stretchSalt   = "polylog cluster secret 1\x00" // followed by the cluster's name
)

// derivedSubject is the common name of a derived certificate. It only explains refusals.
const derivedSubject = "Polylog node, derived from cluster.secret"

// deriveKey returns 32 bytes that reveal neither the secret nor the key of another purpose.
func deriveKey(name, secret, purpose string) []byte {
	master := argon2.IDKey([]byte(secret), []byte(stretchSalt+name), stretchPasses, stretchKiB, 1, sha256.Size)
	key, err := hkdf.Expand(sha256.New, master, purpose, ed25519.SeedSize)
	if err != nil {
		panic(err) // it fails only for keys of several kilobytes
	}
	return key
}

// RemovalToken returns the bearer token that authorizes the removal of a node over HTTP. Unlike the
// secret, it does not let an eavesdropper join the cluster.
func RemovalToken(name, secret string) string {
	return hex.EncodeToString(deriveKey(name, secret, "removal token"))
}

// DeriveCredentials returns the credentials of a cluster without a CA. All its nodes have the same
// key, and accept only that key.
func DeriveCredentials(name, secret string) (Credentials, error) {
	key := ed25519.NewKeyFromSeed(deriveKey(name, secret, "node key"))
	template := &x509.Certificate{
		SerialNumber: big.NewInt(1), Subject: pkix.Name{CommonName: derivedSubject},
		// The last date means that there is no expiry (RFC 5280, section 4.1.2.5).
		NotBefore: time.Unix(0, 0), NotAfter: time.Date(9999, 12, 31, 23, 59, 59, 0, time.UTC),
		KeyUsage: x509.KeyUsageDigitalSignature, ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth},
	}
	der, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	if err != nil {
		return nil, fmt.Errorf("deriving the node's certificate from cluster.secret: %w", err)
	}
	own := &tls.Certificate{Certificate: [][]byte{der}, PrivateKey: key}
	return func() (*tls.Certificate, *x509.CertPool) { return own, nil }, nil
}

// hasOwnKey reports whether a peer's certificate has the public key of a derived one. The handshake
// proves that the peer has the private key too. The rest of the certificate is irrelevant, so its
// encoding may differ between releases.
func hasOwnKey(own *tls.Certificate, peer *x509.Certificate) bool {
	key, isDerived := own.PrivateKey.(ed25519.PrivateKey)
	return isDerived && key.Public().(ed25519.PublicKey).Equal(peer.PublicKey)
}
