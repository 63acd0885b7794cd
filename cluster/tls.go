package cluster

import (
	"crypto/tls"
	"crypto/x509"
	"errors"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
)

// handshakeSeconds bounds a TLS handshake between two nodes.
const handshakeSeconds = 10

// Credentials returns this node's certificate and the CAs for verifying other nodes. It is called
// for each handshake, so certificates can be rotated. Without CAs, the certificate is derived from
// the secret, and only its own key is accepted.
type Credentials func() (*tls.Certificate, *x509.CertPool)

// CheckCertificate returns an error if nodes that trust these CAs would reject the certificate.
func CheckCertificate(own *tls.Certificate, authorities *x509.CertPool) error {
	var chain []*x509.Certificate
	for _, der := range own.Certificate {
		c, err := x509.ParseCertificate(der)
		if err != nil {
			return err
		}
		chain = append(chain, c)
	}
	return verifyNode(chain, authorities)
}

// verify checks the certificates of another node.
func (get Credentials) verify(chain []*x509.Certificate) error {
	own, authorities := get()
	if authorities != nil {
		return verifyNode(chain, authorities)
	}
	if len(chain) == 0 || !hasOwnKey(own, chain[0]) {
		return errors.New("the certificate is not derived from this node's cluster.secret and cluster.name")
	}
	return nil
}

// verifyNode requires a server certificate from one of the CAs, whichever side dialed. A client
// certificate from the same CA therefore cannot be used to join. Host names are not compared,
// because nodes learn each other's IP addresses from third nodes.
func verifyNode(chain []*x509.Certificate, authorities *x509.CertPool) error {
	if len(chain) == 0 || authorities == nil {
		return errors.New("a certificate and a CA are required")
	}
	o := x509.VerifyOptions{Roots: authorities, Intermediates: x509.NewCertPool(), KeyUsages: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth}}
	for _, c := range chain[1:] {
		o.Intermediates.AddCert(c)
	}
	_, err := chain[0].Verify(o)
	return err
}

// secureRoutes encrypts the connections between embedded servers, which carry all that nodes send
// each other. NATS uses one configuration for dialing and accepting.
func (get Credentials) secureRoutes(routes *server.ClusterOpts) {
	if get == nil {
		return
	}
	own := func() (*tls.Certificate, error) {
		c, _ := get()
		return c, nil
	}
	routes.TLSTimeout = handshakeSeconds
	routes.TLSConfig = &tls.Config{
		MinVersion: tls.VersionTLS13, SessionTicketsDisabled: true, DynamicRecordSizingDisabled: true,
		GetCertificate:       func(*tls.ClientHelloInfo) (*tls.Certificate, error) { return own() },
		GetClientCertificate: func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return own() },
		// The built-in verification does not support CA rotation, so VerifyConnection replaces it
		// in both directions.
		InsecureSkipVerify: true, ClientAuth: tls.RequireAnyClientCert,
		VerifyConnection: func(state tls.ConnectionState) error {
			return get.verify(state.PeerCertificates)
		},
	}
}

// secureExternal returns the options for an external NATS, whose host name is verified too.
func (get Credentials) secureExternal() []nats.Option {
	if get == nil {
		return nil
	}
	return []nats.Option{nats.ClientTLSConfig(
		func() (tls.Certificate, error) {
			c, _ := get()
			return *c, nil
		},
		func() (*x509.CertPool, error) {
			_, authorities := get()
			return authorities, nil
		},
	)}
}
