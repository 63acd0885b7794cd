package server

import (
	"crypto"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"log/slog"
	"math/big"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/polylog-broker/polylog/gateway/management/stats"
	"github.com/polylog-broker/polylog/gateway/transport/certs"
	"github.com/polylog-broker/polylog/logstore/seed"
)

// revoke returns a revocation list in DER format.
func (i *issuer) revoke(nextUpdate time.Time, clients ...*tls.Config) []byte {
	ca, err := tls.LoadX509KeyPair(i.path("ca.pem"), i.path("ca.key"))
	if err != nil {
		i.t.Fatal(err)
	}
	list := &x509.RevocationList{Number: big.NewInt(1), ThisUpdate: nextUpdate.AddDate(0, -2, 0), NextUpdate: nextUpdate}
	for _, c := range clients {
		own, _ := c.GetClientCertificate(nil)
		list.RevokedCertificateEntries = append(list.RevokedCertificateEntries,
			x509.RevocationListEntry{SerialNumber: own.Leaf.SerialNumber, RevocationTime: list.ThisUpdate})
	}
	der, err := x509.CreateRevocationList(rand.Reader, list, ca.Leaf, ca.PrivateKey.(crypto.Signer))
	if err != nil {
		i.t.Fatal(err)
	}
	return der
}

func TestARevokedClientIsDisconnectedAndRejected(t *testing.T) {
	t.Parallel()
	i := newIssuer(t)
	install := func(list []byte) {
		if err := os.WriteFile(i.path("crl"), list, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	install(i.revoke(time.Now().Add(-time.Hour)))
	b := launch(t, Options{Config: configure(t, i.settings(settings{"tls.crl": i.path("crl")}))})
	isReported := func() bool {
		return slices.ContainsFunc(b.problems(), func(p stats.Problem) bool { return p.Kind == "crl" })
	}
	stolen, kept := i.presenting(i.IssueClient("ann", inAMonth())), i.presenting(i.IssueClient("ann", inAMonth()))
	stolen.ClientSessionCache = tls.NewLRUClientSessionCache(1)
	url := "amqps://guest:guest@" + b.Addresses()["amqp_tls"]
	thief, err := amqp.DialTLS(url, stolen)
	owner, ownerErr := amqp.DialTLS(url, kept)
	if err := errors.Join(err, ownerErr); err != nil || !isReported() {
		t.Fatalf("an outdated list must be reported, and reject nobody else: %v", err)
	}

	install(pem.EncodeToMemory(&pem.Block{Type: "X509 CRL", Bytes: i.revoke(inAMonth(), stolen)}))
	seed.Await(t, "the disconnect", func() bool { return thief.IsClosed() && !isReported() })
	install(newIssuer(t).revoke(inAMonth()))
	seed.Await(t, "the report of another CA's list", isReported)
	if b.openAMQPS(stolen) == nil {
		t.Error("a revoked certificate is accepted")
	}
	if err := errors.Join(b.openAMQPS(kept), owner.Close()); err != nil {
		t.Errorf("the user's other certificate: %v", err)
	}
	seed.Await(t, "the audit event", func() bool {
		return strings.Contains(fmt.Sprint(b.logs.FilterMessage("audit").All()), "ann")
	})
	seed.Await(t, "the reason in the log", func() bool {
		return b.logs.FilterMessageSnippet("handshake failed").FilterMessageSnippet("is revoked").Len() > 0
	})
}

func TestCertificatesAndRevocationsReloadIndependently(t *testing.T) {
	t.Parallel()
	i, next, now := newIssuer(t), newIssuer(t), time.Now()
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	file := func(name string) certs.File { return certs.File{Setting: name, Path: i.path(name)} }
	files := certs.Files{Cert: file("server.pem"), Key: file("server.key"), Authorities: file("ca.pem"), Revocations: file("crl")}
	must(os.WriteFile(i.path("crl"), i.revoke(now.Add(-time.Hour)), 0o600))
	s, err := certs.Open(files, slog.New(slog.DiscardHandler), now)
	must(err)
	refresh := func() error {
		s.Refresh(now)
		s.Refresh(now) // only a permanent failure is reported
		return s.CheckRevocations(now)
	}

	trusted, list := next.trusting().RootCAs, next.revoke(inAMonth())
	must(os.Rename(next.path("ca.pem"), i.path("ca.pem")))
	if refresh() == nil || !s.Current().Authorities.Equal(trusted) {
		t.Error("the list of a removed CA must be reported, and must not keep that CA trusted")
	}
	must(os.Remove(i.path("server.key")))
	must(os.WriteFile(i.path("crl"), list, 0o600))
	if err := refresh(); err != nil {
		t.Errorf("a missing key blocks a new list: %v", err)
	}
}
