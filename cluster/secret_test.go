package cluster

import (
	"crypto/ed25519"
	"crypto/tls"
	"crypto/x509"
	"encoding/hex"
	"io"
	"net"
	"testing"

	"github.com/nats-io/nats-server/v2/server"
)

func derived(t *testing.T, name, secret string) Credentials {
	get, err := DeriveCredentials(name, secret)
	if err != nil {
		t.Fatal(err)
	}
	return get
}

// Nodes of different releases must agree on these values.
func TestTheDerivationNeverChanges(t *testing.T) {
	t.Parallel()
	own, _ := derived(t, "polylog", "secret")()
	if key := hex.EncodeToString(own.PrivateKey.(ed25519.PrivateKey).Public().(ed25519.PublicKey)); key != "ad31aa3bd6d8ebb548a412c9dd582465035505f56bb98c6f64beede156081ff8" {
		t.Errorf("the public key is %s", key)
	}
	if token := RemovalToken("polylog", "secret"); token != "6ad38fdddcdd0db42cc5a9908debf7e7a2893cafb1d9159dec0fd2e31c860463" {
		t.Errorf("the token is %s", token)
	}
}

// serveGreeting listens like a node with these credentials, and returns the address.
func serveGreeting(t *testing.T, get Credentials) string {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { ln.Close() })
	var routes server.ClusterOpts
	get.secureRoutes(&routes)
	go func() {
		for conn, err := ln.Accept(); err == nil; conn, err = ln.Accept() {
			if get != nil {
				conn = tls.Server(conn, routes.TLSConfig)
			}
			io.WriteString(conn, "INFO {\"server_name\":\"n1\"}\r\n") // the client reports a failure
			io.Copy(io.Discard, conn)
			conn.Close()
		}
	}()
	return ln.Addr().String()
}

func TestOnlyTheKeyOfTheSameSecretAndNameIsAccepted(t *testing.T) {
	t.Parallel()
	node, stranger := derived(t, "shop", "secret"), derived(t, "shop", "other")
	genuine, _ := node()
	foreign, _ := stranger()
	address := serveGreeting(t, node)
	if _, err := (&Options{TLS: derived(t, "shop", "secret")}).serverAt(t.Context(), address); err != nil {
		t.Errorf("a node with the same secret: %v", err)
	}
	for what, c := range map[string]*tls.Certificate{
		"another key":                        foreign,
		"a copy of the certificate":          {Certificate: genuine.Certificate, PrivateKey: foreign.PrivateKey},
		"a chain that ends with the genuine": {Certificate: [][]byte{foreign.Certificate[0], genuine.Certificate[0]}, PrivateKey: foreign.PrivateKey},
		"no certificate":                     {},
	} {
		// Neither end of this peer checks anything, so each refusal is the node's.
		present := func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return c, nil }
		conn, err := tls.Dial("tcp", address, &tls.Config{InsecureSkipVerify: true, GetClientCertificate: present})
		if err == nil {
			_, err = conn.Read(make([]byte, 1))
			conn.Close()
		}
		if err == nil {
			t.Errorf("a node greets a client with %s", what)
		}
		if c.PrivateKey == nil {
			continue
		}
		near, far := net.Pipe()
		go func() {
			go io.Copy(io.Discard, tls.Server(far, &tls.Config{Certificates: []tls.Certificate{*c}}))
			<-t.Context().Done()
			far.Close()
		}()
		var routes server.ClusterOpts
		node.secureRoutes(&routes)
		if err := tls.Client(near, routes.TLSConfig).HandshakeContext(t.Context()); err == nil {
			t.Errorf("a node accepts a server with %s", what)
		}
	}
}

func TestAProbeNamesTheMismatch(t *testing.T) {
	t.Parallel()
	node := derived(t, "shop", "secret")
	own, _ := node()
	withCA := Credentials(func() (*tls.Certificate, *x509.CertPool) { return own, x509.NewCertPool() })
	for want, c := range map[string]struct{ own, other Credentials }{
		"":              {node, node},
		peerIsPlaintext: {node, nil},
		peerIsEncrypted: {nil, node},
		peerHasOtherKey: {node, derived(t, "another name", "secret")},
		peerIsDerived:   {withCA, node},
	} {
		if got := c.own.probe(t.Context(), serveGreeting(t, c.other)); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
