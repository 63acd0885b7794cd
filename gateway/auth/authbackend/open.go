// Package authbackend talks to an LDAP directory, and to a service for RabbitMQ's HTTP
// authentication backend. It connects only to the configured addresses, and bounds each response.
// Package extauth caches and limits the requests.
package authbackend

import (
	"crypto/tls"

	"github.com/polylog-broker/polylog/gateway/config"
	"github.com/polylog-broker/polylog/gateway/transport/certs"
	"github.com/polylog-broker/polylog/internal/extauth"
)

// Open returns the configured backends, or nil if there are none. It does not connect, so that a
// broker can start during an outage.
func Open(o *config.Logins, roles map[string][]string) (*extauth.Service, error) {
	if len(o.LDAP.URLs) == 0 && o.HTTP.User == "" {
		return nil, nil
	}
	trust, err := openTrust(o)
	if err != nil {
		return nil, err
	}
	var backends []extauth.Backend
	if len(o.LDAP.URLs) > 0 {
		d, err := newDirectory(o.LDAP, roles, trust)
		if err != nil {
			return nil, err
		}
		backends = append(backends, d)
	}
	if o.HTTP.User != "" {
		backends = append(backends, newHTTPService(o.HTTP, trust, o.Timeout))
	}
	return extauth.New(o.Recheck, o.Timeout, backends...), nil
}

func openTrust(o *config.Logins) (*certs.Trust, error) {
	c := new(tls.Config)
	if o.Cert != "" {
		id := &certs.Identity{Cert: certs.File{Setting: "logins.cert", Path: o.Cert}, Key: certs.File{Setting: "logins.key", Path: o.Key}}
		c.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return id.Current() }
		if err := id.Reload(); err != nil {
			return nil, err
		}
	}
	return certs.OpenTrust(certs.File{Setting: "logins.ca", Path: o.CA}, c)
}
