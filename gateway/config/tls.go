package config

import (
	"strings"
	"time"
)

// TLS configures the listeners of the listen_tls keys.
type TLS struct {
	Cert, Key        string // file paths
	ClientCA         string // path of a CA file; if empty, clients are not asked for certificates
	CRL              string // a file with revocation lists, or empty
	RequireClient    bool
	NameFrom         string // common_name, subject, dns, email, uri
	HandshakeTimeout time.Duration
}

// ClusterTLS configures TLS between nodes.
type ClusterTLS struct {
	Enabled   bool
	CA        string // path of a CA file; if empty, the certificate is derived from the secret
	Cert, Key string // file paths; if empty, those of TLS are used
}

const pemFile = `a PEM file, or ""`

// checkTLS rejects incomplete TLS settings. The gateway reads the files later.
func (l *loader) checkTLS() {
	c := l.c
	needs := func(key string, isSet bool, others ...string) {
		for _, other := range others {
			if s, _ := find(l.rows, other); isSet && s.to.text() == "" {
				l.wrong("%s: %s needs %s; 'polylog certs DIR' generates test certificates", c.Source(key), key, other)
			}
		}
	}
	listens := false
	for _, s := range l.rows {
		if isTLS := strings.HasSuffix(s.key, ".listen_tls") || s.key == "stomp.websocket_tls"; isTLS && s.to.text() != "" && !listens {
			listens = true
			needs(s.key, true, "tls.cert", "tls.key")
		}
	}
	needs("tls.require_client_cert", c.TLS.RequireClient, "tls.client_ca")
	needs("tls.crl", c.TLS.CRL != "", "tls.client_ca")
	isExternal := len(c.Cluster.NATS) > 0
	if isExternal && c.sources["cluster.tls"] == "" { // those servers cannot derive a certificate
		c.Cluster.TLS.Enabled = false
	}
	nodes := c.Cluster.TLS
	usesFiles := nodes.Enabled && nodes.CA != ""
	needs("cluster.tls_cert", nodes.Cert != "", "cluster.tls_key")
	needs("cluster.tls_key", nodes.Key != "", "cluster.tls_cert")
	needs("cluster.tls", nodes.Enabled && isExternal, "cluster.tls_ca")
	needs("cluster.tls_cert", nodes.Enabled && nodes.Cert != "", "cluster.tls_ca")
	needs("cluster.tls_ca", usesFiles && nodes.Cert == "", "tls.cert", "tls.key")
	if c.TLS.Cert != "" && !listens && !usesFiles {
		c.Warnings = append(c.Warnings, "tls.cert is set, but no listen_tls is: no client's connection is encrypted")
	}
	if (nodes.CA != "" || nodes.Cert != "") && !nodes.Enabled {
		c.Warnings = append(c.Warnings, "cluster.tls is false, so cluster.tls_ca and cluster.tls_cert are ignored: nodes do not encrypt")
	} else if c.Cluster.Listen != "" && !nodes.Enabled {
		c.Warnings = append(c.Warnings, "cluster.tls is false, so nodes send the secret and all messages unencrypted; "+
			"once all nodes are upgraded, restart them without that setting and with a new secret")
	}
}
