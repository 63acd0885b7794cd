package certs

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"log/slog"
	"net"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/text/encoding/unicode"
)

func selfSigned(t *testing.T, days int) Pair {
	t.Helper()
	p, err := NewAuthority(time.Now().AddDate(0, 0, days))
	if err != nil {
		t.Fatal(err)
	}
	return p
}

func save(t *testing.T, dir string, p Pair) Files {
	t.Helper()
	stem := filepath.Join(dir, "own")
	if err := p.Save(stem); err != nil {
		t.Fatal(err)
	}
	return Files{File{"cert", stem + ".pem"}, File{"key", stem + ".key"}, File{"ca", stem + ".pem"}, File{}}
}

func TestFilesAreReadOrRefusedWithTheCause(t *testing.T) {
	t.Parallel()
	good, other := selfSigned(t, 1), selfSigned(t, 1)
	block, _ := pem.Decode(good.Cert)
	keyBlock, _ := pem.Decode(good.Key)
	both := slices.Concat(good.Key, good.Cert)
	wide, _ := unicode.UTF16(unicode.LittleEndian, unicode.UseBOM).NewEncoder().Bytes(bytes.ReplaceAll(good.Cert, []byte("\n"), []byte("\r\n")))
	for _, c := range []struct {
		Pair
		cause string
	}{
		{Pair{both, both}, ""},
		{Pair{wide, append([]byte("\uFEFF"), good.Key...)}, ""},
		{Pair{slices.Concat(good.Cert, []byte("\uFEFF"), other.Cert), good.Key}, ""},
		{Pair{good.Cert, other.Key}, "is not the key of"},
		{Pair{good.Key, good.Cert}, "holds no certificate"},
		{Pair{block.Bytes, keyBlock.Bytes}, ""},
		{Pair{slices.Concat(block.Bytes, block.Bytes, []byte("\r\n")), good.Key}, ""},
		{Pair{slices.Concat(block.Bytes, block.Bytes[:99]), good.Key}, "not in PEM or DER format"},
		{Pair{slices.Concat(good.Cert, other.Cert[:100]), good.Key}, "cut off"},
		{Pair{pem.EncodeToMemory(&pem.Block{Type: block.Type, Bytes: block.Bytes[:99]}), good.Key}, "broken certificate"},
		{Pair{good.Cert, bytes.ReplaceAll(good.Key, []byte("PRIVATE"), []byte("ENCRYPTED PRIVATE"))}, "protected by a password"},
	} {
		_, err := Open(save(t, t.TempDir(), c.Pair), nil, time.Now())
		if (err == nil) != (c.cause == "") || err != nil && !strings.Contains(err.Error(), c.cause) {
			t.Errorf("got %v, want %q", err, c.cause)
		}
	}
}

func TestUnusableFilesLeaveTheCertificateInUse(t *testing.T) {
	t.Parallel()
	var log bytes.Buffer
	dir, next := t.TempDir(), selfSigned(t, 3)
	files := save(t, dir, selfSigned(t, 100))
	s, err := Open(files, slog.New(slog.NewTextHandler(&log, nil)), time.Now())
	if err != nil {
		t.Fatal(err)
	}
	first := s.Current()
	refresh := func() {
		for range 3 {
			s.Refresh(time.Now())
		}
	}
	if err := os.WriteFile(files.Cert.Path, next.Cert, 0o600); err != nil {
		t.Fatal(err)
	}
	if refresh(); s.Current() != first || strings.Count(log.String(), "is not the key of") != 1 {
		t.Errorf("with half of a renewal, the log says: %s", &log)
	}
	save(t, dir, next)
	if refresh(); s.Current() == first || strings.Count(log.String(), "must be renewed") != len(first.Expiries) {
		t.Errorf("after the renewal, the log says: %s", &log)
	}
}

func TestConnectionHasTheNameOfTheVerifiedCertificate(t *testing.T) {
	t.Parallel()
	p, err := issue(nil, &x509.Certificate{
		Subject: pkix.Name{CommonName: "alice", Organization: []string{"Shop, Inc"}}, NotAfter: time.Now().Add(day),
		DNSNames: []string{"a.example", "b.example"}, URIs: []*url.URL{{Scheme: "spiffe", Host: "shop"}},
	})
	if err != nil {
		t.Fatal(err)
	}
	source, err := Open(save(t, t.TempDir(), p), nil, time.Now())
	if err != nil {
		t.Fatal(err)
	}
	nameWith := func(auth tls.ClientAuthType, from string) string {
		near, far := net.Pipe()
		defer near.Close()
		set := source.Current()
		go tls.Client(far, &tls.Config{ServerName: "a.example", RootCAs: set.Authorities, Certificates: []tls.Certificate{*set.Certificate}}).Read(make([]byte, 1))
		conn, err := (&Server{Source: source, ClientAuth: auth, NameFrom: from, Timeout: time.Minute}).Accept(t.Context(), near)
		if err != nil {
			t.Fatal(err)
		}
		return conn.CertificateName()
	}
	for from, want := range map[string]string{"common_name": "alice", "subject": `CN=alice,O=Shop\, Inc`, "dns": "a.example", "uri": "spiffe://shop", "email": ""} {
		if got := nameWith(tls.VerifyClientCertIfGiven, from); got != want {
			t.Errorf("the name from %s is %q, want %q", from, got, want)
		}
	}
	if got := nameWith(tls.RequestClientCert, "common_name"); got != "" {
		t.Errorf("a certificate that was not verified names %q", got)
	}
}
