package certs

import (
	"crypto"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/base64"
	"encoding/pem"
	"fmt"
	"log/slog"
	"math/big"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/text/encoding/unicode"
)

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func write(f File, parts ...string) {
	must(0, os.WriteFile(f.Path, []byte(strings.Join(parts, "")), 0o600))
}

// listOf returns a CA's list with a number, which revokes the serial of the same number.
func listOf(ca Pair, number int64, extensions ...pkix.Extension) string {
	own, now := must(tls.X509KeyPair(ca.Cert, ca.Key)), time.Now()
	return string(pem.EncodeToMemory(&pem.Block{Type: crlType, Bytes: must(x509.CreateRevocationList(rand.Reader, &x509.RevocationList{
		Number: big.NewInt(number), ThisUpdate: now, NextUpdate: now.Add(day), ExtraExtensions: extensions,
		RevokedCertificateEntries: []x509.RevocationListEntry{{SerialNumber: big.NewInt(number), RevocationTime: now}},
	}, own.Leaf, own.PrivateKey.(crypto.Signer)))}))
}

func TestRevocationsNeverGoBackwards(t *testing.T) {
	t.Parallel()
	for _, restarts := range []bool{false, true} {
		dir, root, issuing := t.TempDir(), selfSigned(t, 1), selfSigned(t, 1)
		files := save(t, dir, root)
		files.Authorities.Path, files.Revocations.Path = filepath.Join(dir, "cas"), filepath.Join(dir, "lists")
		write(files.Authorities, string(root.Cert), string(issuing.Cert))
		var s *Source
		for i, step := range []struct{ lists, revoked, problem string }{
			{listOf(issuing, 3), "13", "<nil>"},
			{"", "13", "lacks the CRL"},
			{listOf(issuing, 2), "123", "has an older CRL"},
			{listOf(issuing, 4, pkix.Extension{Id: oidDelta, Value: []byte{2, 1, 3}}), "134", "lacks the CRL"},
			{listOf(issuing, 5), "15", "<nil>"},
			{listOf(issuing, 6, pkix.Extension{Id: oidDistributionPoint, Value: []byte{0x30, 0}}), "156", "lacks the CRL"},
		} {
			write(files.Revocations, listOf(root, 1), step.lists)
			if s == nil || restarts {
				s = must(OpenKeeping(files, filepath.Join(dir, "crl", "copy"), slog.New(slog.DiscardHandler), time.Now()))
			}
			s.Refresh(time.Now())
			var revoked []string
			for issued := range s.Current().revoked.serials {
				revoked = append(revoked, issued.serial)
			}
			slices.Sort(revoked)
			if err := s.CheckRevocations(time.Now()); strings.Join(revoked, "") != step.revoked || !strings.Contains(fmt.Sprint(err), step.problem) {
				t.Errorf("step %d, restarts %v: revoked %v, problem %v", i, restarts, revoked, err)
			}
		}
	}
}

// intermediateOf returns a CA with a new key and the name "issuing", and a client's chain through
// it. The client's serial is 2.
func intermediateOf(t *testing.T, root Pair) (Pair, [][]*x509.Certificate) {
	issuing := selfSigned(t, 1)
	signer, own := must(tls.X509KeyPair(root.Cert, root.Key)), must(tls.X509KeyPair(issuing.Cert, issuing.Key)).Leaf
	own.RawSubject, own.Subject = nil, pkix.Name{CommonName: "issuing"}
	ca := must(x509.ParseCertificate(must(x509.CreateCertificate(rand.Reader, own, signer.Leaf, own.PublicKey, signer.PrivateKey))))
	issuing.Cert = pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: ca.Raw})
	return issuing, [][]*x509.Certificate{{{RawIssuer: ca.RawSubject, Issuer: ca.Subject, SerialNumber: big.NewInt(2)}, ca, signer.Leaf}}
}

func TestRevocationsOutlastTheirIntermediateCA(t *testing.T) {
	t.Parallel()
	root := selfSigned(t, 1)
	issuing, revoked := intermediateOf(t, root)
	rekeyed, valid := intermediateOf(t, root)
	r := new(revocations)
	for i, rest := range []string{string(issuing.Cert) + listOf(issuing, 2), "", string(issuing.Cert), string(rekeyed.Cert) + listOf(rekeyed, 3)} {
		bundle := []byte(string(root.Cert) + listOf(root, 1) + rest)
		r = must(parseRevocations(Files{}, bundle, bundle, r.lists))
		if r.check(revoked) == nil {
			t.Errorf("step %d readmits the certificate", i)
		}
	}
	if err := r.check(valid); err != nil {
		t.Errorf("the former CA's list applies to its successor: %v", err)
	}
}

func TestANewNodeReportsAClientsCAWithoutAList(t *testing.T) {
	t.Parallel()
	dir, root := t.TempDir(), selfSigned(t, 1)
	issuing, chains := intermediateOf(t, root)
	files := save(t, dir, root)
	files.Authorities.Path, files.Revocations.Path = filepath.Join(dir, "cas"), filepath.Join(dir, "lists")
	write(files.Authorities, string(root.Cert), string(issuing.Cert))
	for lists, want := range map[string]string{listOf(root, 1): `lacks a CRL from "CN=issuing"`, listOf(issuing, 3): "<nil>"} {
		write(files.Revocations, lists)
		s := must(Open(files, slog.New(slog.DiscardHandler), time.Now()))
		must(0, s.CheckRevocations(time.Now()))
		must(0, s.Current().revoked.check(chains))
		if err := s.CheckRevocations(time.Now()); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("got %v, want %s", err, want)
		}
	}
}

func TestRevocationFilesCanHaveSeveralDERLists(t *testing.T) {
	t.Parallel()
	block, _ := pem.Decode([]byte(listOf(selfSigned(t, 1), 1)))
	der := string(block.Bytes)
	for rest, want := range map[string]int{"": 1, der: 2, "\n" + der + "\n": 2, der[:50]: 0, "Not Found": 0} {
		if all, err := (File{}).lists([]byte(der + rest)); len(all) != want || (err == nil) != (want > 0) {
			t.Errorf("%.20q: %d lists, %v", rest, len(all), err)
		}
	}
}

func TestRevocationFilesAreReadWhollyOrRefused(t *testing.T) {
	t.Parallel()
	list := listOf(selfSigned(t, 1), 1)
	block, _ := pem.Decode([]byte(list))
	for part, isList := range map[string]bool{
		must(unicode.UTF16(unicode.LittleEndian, unicode.UseBOM).NewEncoder().String(list)): false,
		must(unicode.UTF16(unicode.BigEndian, unicode.IgnoreBOM).NewEncoder().String(list)): false,

		"\uFEFF# Zürich\n" + list:                 true,
		strings.TrimSpace(list):                   true,
		strings.ReplaceAll(list, "\n", "\r"):      false,
		strings.ReplaceAll(list, "\n", " \r\n\t"): true,

		string(block.Bytes) + "\n": false,
		list[:8]:                   false,
		list[:100]:                 false,
		list[100:]:                 false,
		"<html>Not Found</html>\n": false,

		base64.StdEncoding.EncodeToString(block.Bytes) + "\n": false,
	} {
		for _, text := range []string{list + part, part + list} {
			if all, err := (File{}).lists([]byte(text)); isList && len(all) != 2 || !isList && err == nil {
				t.Errorf("%.60q: %d lists, %v", part, len(all), err)
			}
		}
	}
}

func TestTrustFollowsItsFile(t *testing.T) {
	t.Parallel()
	server := httptest.NewTLSServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
	defer server.Close()
	f, other := File{"ca", filepath.Join(t.TempDir(), "ca")}, string(selfSigned(t, 1).Cert)
	write(f, other)
	client := http.Client{Transport: must(OpenTrust(f, new(tls.Config))).Transport(new(http.Transport))}
	for i, text := range []string{other, string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw})), "", other} {
		write(f, text)
		if _, err := client.Head(server.URL); (err == nil) == (text == other) {
			t.Errorf("step %d: %v", i, err)
		}
	}
}
