package links

import (
	"crypto/tls"

	"github.com/polylog-broker/polylog/gateway/config"
	"github.com/polylog-broker/polylog/gateway/transport/certs"
)

// remoteTLS holds the last usable content of a remote's TLS files.
type remoteTLS struct {
	trust    *certs.Trust
	identity *certs.Identity
}

// openRemoteTLS reads the files of the remotes, by address. Unusable files fail only the links that
// need them.
func openRemoteTLS(remotes []config.Remote) map[string]remoteTLS {
	all := map[string]remoteTLS{}
	for _, r := range remotes {
		if _, has := all[r.Address]; has {
			continue
		}
		file := func(path string) certs.File { return certs.File{Setting: "remotes", Path: path} }
		t := remoteTLS{identity: &certs.Identity{Cert: file(r.Cert), Key: file(r.Key)}}
		t.trust, _ = certs.OpenTrust(file(r.CA), &tls.Config{MinVersion: tls.VersionTLS12})
		if r.Cert != "" {
			_ = t.identity.Reload()
		}
		all[r.Address] = t
	}
	return all
}

// config reads the files again, so that a renewed certificate needs no restart.
func (t remoteTLS) config(listed config.Remote, u uri) (*tls.Config, error) {
	c := t.trust.Config().Clone()
	if listed.CA != "" {
		if c.RootCAs == nil { // the file has never been usable
			if err := t.trust.Reload(); err != nil {
				return nil, err
			}
			c = t.trust.Config().Clone()
		}
		c.ServerName = u.serverName // anybody can get a certificate for their own name from the system's CAs
	}
	if listed.Cert != "" {
		pair, err := t.identity.Current()
		if err != nil {
			return nil, err
		}
		c.Certificates = []tls.Certificate{*pair}
	}
	return c, nil
}
