package certs

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"errors"
	"net"
	"os"
	"time"
)

type Pair struct{ Cert, Key []byte }

// Save writes the files <stem>.pem and <stem>.key. Only the owner may read the key.
func (p Pair) Save(stem string) error {
	if err := os.WriteFile(stem+".key", p.Key, 0o600); err != nil {
		return err
	}
	return os.WriteFile(stem+".pem", p.Cert, 0o644)
}

type Authority struct{ own *tls.Certificate }

func NewAuthority(until time.Time) (Pair, error) {
	return issue(nil, &x509.Certificate{
		// Clients look an authority up by its name, so two authorities must not share one.
		Subject:  pkix.Name{CommonName: "Polylog trial CA " + rand.Text()[:8]},
		NotAfter: until, IsCA: true, MaxPathLenZero: true, KeyUsage: x509.KeyUsageCertSign | x509.KeyUsageCRLSign,
	})
}

// OpenAuthority reads the authority that was saved under stem.
func OpenAuthority(stem string) (*Authority, error) {
	const what = "the CA"
	s, err := Open(Files{Cert: File{what, stem + ".pem"}, Key: File{what, stem + ".key"}}, nil, time.Now())
	if err != nil {
		return nil, err
	}
	own := s.Current().Certificate
	if !own.Leaf.IsCA {
		return nil, errors.New(stem + ".pem is not the certificate of a CA")
	}
	return &Authority{own}, nil
}

// IssueServer returns a certificate for a broker with these host names and IP addresses.
func (a *Authority) IssueServer(hosts []string, until time.Time) (Pair, error) {
	c := &x509.Certificate{
		Subject: pkix.Name{CommonName: "Polylog broker"}, NotAfter: until,
		KeyUsage: x509.KeyUsageDigitalSignature, ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth},
	}
	for _, host := range hosts {
		if ip := net.ParseIP(host); ip != nil {
			c.IPAddresses = append(c.IPAddresses, ip)
		} else {
			c.DNSNames = append(c.DNSNames, host)
		}
	}
	return issue(a.own, c)
}

// IssueClient returns a certificate whose common name is the user's name.
func (a *Authority) IssueClient(user string, until time.Time) (Pair, error) {
	return issue(a.own, &x509.Certificate{
		Subject: pkix.Name{CommonName: user}, NotAfter: until,
		KeyUsage: x509.KeyUsageDigitalSignature, ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth},
	})
}

// issue signs c for a new key. Without a signer, the certificate signs itself.
func issue(signer *tls.Certificate, c *x509.Certificate) (Pair, error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return Pair{}, err
	}
	if signer == nil {
		signer = &tls.Certificate{Leaf: c, PrivateKey: key}
	}
	c.NotBefore, c.BasicConstraintsValid = time.Now().Add(-day), true // backdated, for clocks that are behind
	cert, err := x509.CreateCertificate(rand.Reader, c, signer.Leaf, key.Public(), signer.PrivateKey)
	if err != nil {
		return Pair{}, err
	}
	der, err := x509.MarshalPKCS8PrivateKey(key)
	return Pair{
		Cert: pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: cert}),
		Key:  pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: der}),
	}, err
}
