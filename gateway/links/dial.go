package links

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"time"

	"github.com/polylog-broker/polylog/gateway/config"
	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/viewlayer/policy"
	"github.com/polylog-broker/polylog/viewlayer/tier"
)

const dialTimeout = 15 * time.Second

// errUnadopted keeps a restored test copy of a broker from consuming or resending the primary's
// messages.
var errUnadopted = errors.New("a restored broker does not connect to remote brokers; if it replaces the original, run 'polylog tier adopt'")

// unlistedError means that the broker is not allowed to connect to a remote's address.
type unlistedError string

func (e unlistedError) Error() string {
	return fmt.Sprintf("cannot connect to %s, because the setting remotes does not list it", string(e))
}

func unlisted(u uri) unlistedError {
	if u.isAmbiguous {
		return "the host of a URI that has an @ after it (" + escapeAdvice + ")"
	}
	return unlistedError(u.address)
}

func (r *Runner) remoteAt(address string) (config.Remote, bool) {
	i := slices.IndexFunc(r.o.Remotes, func(listed config.Remote) bool { return strings.EqualFold(listed.Address, address) })
	if i < 0 {
		return config.Remote{}, false
	}
	return r.o.Remotes[i], true
}

// isLocal reports whether a URI names this broker. A listed address is always dialled.
func (r *Runner) isLocal(u uri) bool {
	_, isListed := r.remoteAt(u.address)
	return u.address == "" || !isListed && r.o.IsOwn(u.address)
}

// WarnOfRemotes returns a warning if a parameter names an address that is not dialled, or "".
func (r *Runner) WarnOfRemotes(p policy.Parameter) string {
	planned, _, _ := parse(p)
	for _, u := range slices.Concat(planned.from.uris, planned.to.uris) {
		if _, isListed := r.remoteAt(u.address); !isListed && !r.isLocal(u) {
			return unlisted(u).Error()
		} else if !isListed && u.address != "" && u.address != "localhost:5672" && u.address != "127.0.0.1:5672" && r.b.Store.IsFollowing() {
			return fmt.Sprintf("%s is local only while this node is the leader; leave the host out, as in amqp:///VHOST", u.address)
		}
	}
	return ""
}

// NamesRemote reports whether a stored link has a URI with a host, whatever the setting remotes is.
func NamesRemote(store *logstore.Store) bool {
	table := policy.Open(policy.Options{Store: store})
	for _, vhost := range table.Vhosts() {
		for _, p := range table.Parameters(vhost) {
			planned, _, _ := parse(p) // an invalid link connects to nothing
			if slices.ContainsFunc(slices.Concat(planned.from.uris, planned.to.uris), func(u uri) bool { return u.address != "" }) {
				return true
			}
		}
	}
	return false
}

func (r *Runner) hold() error {
	if r.o.Hold == nil {
		return nil
	}
	return r.o.Hold()
}

// dial is the only way in which a link reaches the network.
func (r *Runner) dial(ctx context.Context, u uri) (net.Conn, error) {
	listed, isListed := r.remoteAt(u.address)
	if !isListed {
		return nil, unlisted(u)
	}
	if tier.AwaitsAdoption(r.b.Store) {
		return nil, errUnadopted
	}
	if r.o.BeforeDial != nil {
		r.o.BeforeDial(ctx)
	}
	if err := r.hold(); err != nil {
		return nil, err
	}
	if !u.isTLS {
		if listed.CA != "" || listed.Cert != "" {
			return nil, fmt.Errorf("the setting remotes has certificates for %s, so the URI must begin with %ss://", u.address, u.scheme)
		}
		return new(net.Dialer).DialContext(ctx, "tcp", listed.Address)
	}
	c, err := r.tls[listed.Address].config(listed, u)
	if err != nil {
		return nil, err
	}
	conn, err := (&tls.Dialer{Config: c}).DialContext(ctx, "tcp", listed.Address)
	return conn, adviseOnCertificate(err)
}

// adviseOnCertificate adds the remedy to the error for a certificate that does not name its host.
// RabbitMQ and Mosquitto fall back to the common name, so such certificates are still in use.
func adviseOnCertificate(err error) error {
	e, is := errors.AsType[x509.HostnameError](err)
	if !is {
		return err
	}
	name := "DNS:" + e.Host
	if net.ParseIP(e.Host) != nil {
		name = "IP:" + e.Host
	}
	if len(e.Certificate.DNSNames)+len(e.Certificate.IPAddresses) == 0 {
		return fmt.Errorf("the remote's certificate has no subject alternative name, and its common name is not checked; reissue it with subjectAltName=%s", name)
	}
	return fmt.Errorf("%w; connect by a name that the certificate has, or reissue it with subjectAltName=%s", err, name)
}
