package cluster

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats-server/v2/server"
)

// A node with another TLS setting or secret looks like a node that is down, and the advice for lost
// nodes is a recovery, which can lose messages. This file finds out the difference. Its probes send
// no secret, and never change how the node connects.

const (
	// probeEvery is the pause between the probes of the seeds while there is a mismatch.
	probeEvery = 2 * time.Second
	// greetingWait is how long a probe waits for the line with which a node without TLS greets.
	greetingWait = 500 * time.Millisecond
	// refusalLife is how long a refused secret counts. NATS tries again every second.
	refusalLife = 5 * time.Second
)

// These texts follow the other node's address.
const (
	peerIsPlaintext = "does not use TLS, but this node does. During an upgrade from a release whose nodes did not encrypt by default, " +
		"start this node with POLYLOG_CLUSTER_TLS=false; to switch to TLS, restart all nodes without that setting"
	peerIsEncrypted    = "uses TLS, but this node has cluster.tls=false: give all nodes the same cluster.tls"
	peerHasOtherKey    = "has another cluster.secret or cluster.name: give all nodes the same values"
	peerHasOtherSecret = "has another cluster.secret: give all nodes the same value"
	peerIsDerived      = "derives its certificate from the secret, but this node has cluster.tls_ca: set that on all nodes, or on none"
	peerIsIssued       = "has a CA's certificate, but this node has no cluster.tls_ca: set that on all nodes, or on none"
	peerHasOtherCA     = "has a certificate that cluster.tls_ca does not accept (%v): correct that certificate, or add its CA"
)

// mismatches holds what a node knows about nodes that it cannot talk to because of their settings.
type mismatches struct {
	wake    chan struct{}
	found   atomic.Pointer[string]
	refused atomic.Pointer[refusedSecret]
}

// refusedSecret is the latest refusal of this node's secret.
type refusedSecret struct {
	by string
	at time.Time
}

func newMismatches() *mismatches { return &mismatches{wake: make(chan struct{}, 1)} }

// suspect asks for a probe of the seeds. It does not block.
func (m *mismatches) suspect() {
	select {
	case m.wake <- struct{}{}:
	default:
	}
}

func (m *mismatches) noteRefusal(address string) {
	m.refused.Store(&refusedSecret{address, time.Now()})
	m.suspect()
}

// text describes a current mismatch and its remedy, or is empty. m may be nil.
func (m *mismatches) text() string {
	if m == nil {
		return ""
	}
	return *cmp.Or(m.found.Load(), new(string))
}

// Mismatch describes a node that has another TLS setting or secret than this one, or returns "".
func (p *Peer) Mismatch() string { return p.o.mismatches.text() }

// watchMismatches probes the seeds after each suspicion, and for as long as it finds a mismatch. A
// healthy cluster is not probed.
func (p *Peer) watchMismatches(ctx context.Context) {
	m := p.o.mismatches
	for {
		select {
		case <-ctx.Done():
			return
		case <-m.wake:
		}
		text := p.o.findMismatch(ctx)
		if text != "" {
			if text != m.text() {
				p.o.Errorf("%s", text)
			}
			m.suspect()
		}
		m.found.Store(&text)
		select {
		case <-ctx.Done():
		case <-time.After(probeEvery):
		}
	}
}

func (o *Options) findMismatch(ctx context.Context) string {
	found := make([]string, len(o.Seeds))
	var probes sync.WaitGroup
	for i, seed := range o.Seeds {
		if seed != cmp.Or(o.Advertise, o.Listen) {
			probes.Go(func() { found[i] = o.TLS.probe(ctx, seed) })
		}
	}
	probes.Wait()
	if i := slices.IndexFunc(found, func(text string) bool { return text != "" }); i >= 0 {
		return "the node at " + o.Seeds[i] + " " + found[i]
	}
	if r := o.mismatches.refused.Load(); r != nil && time.Since(r.at) < refusalLife {
		return "the node at " + r.by + " " + peerHasOtherSecret
	}
	return ""
}

// probe says how the TLS settings of the node at an address differ from these. It returns "" if
// they agree, or if no node answers.
func (get Credentials) probe(ctx context.Context, address string) string {
	ctx, cancel := context.WithTimeout(ctx, scoutLimit)
	defer cancel()
	conn, err := new(net.Dialer).DialContext(ctx, "tcp", address)
	if err != nil {
		return ""
	}
	defer conn.Close() // nothing that was sent matters
	// Listening first keeps a handshake from being logged as garbage by a node without TLS.
	greeting := make([]byte, len("INFO "))
	conn.SetReadDeadline(time.Now().Add(greetingWait)) // it fails only on a closed connection
	if n, err := conn.Read(greeting); !errors.Is(err, os.ErrDeadlineExceeded) {
		if get != nil && n > 0 && strings.HasPrefix("INFO ", string(greeting[:n])) {
			return peerIsPlaintext
		}
		return ""
	}
	conn.SetReadDeadline(time.Time{})
	routes := server.ClusterOpts{TLSConfig: &tls.Config{MinVersion: tls.VersionTLS13, InsecureSkipVerify: true}}
	get.secureRoutes(&routes)
	difference := ""
	routes.TLSConfig.VerifyConnection = func(state tls.ConnectionState) error {
		if difference = get.differenceTo(state.PeerCertificates); difference != "" {
			return errors.New(difference)
		}
		return nil
	}
	err = tls.Client(conn, routes.TLSConfig).HandshakeContext(ctx)
	if late, is := errors.AsType[tls.RecordHeaderError](err); is && get != nil && string(late.RecordHeader[:]) == "INFO " {
		return peerIsPlaintext
	}
	return difference
}

// differenceTo explains why these credentials refuse a server's chain, which is not empty.
func (get Credentials) differenceTo(chain []*x509.Certificate) string {
	if get == nil {
		return peerIsEncrypted
	}
	_, authorities := get()
	switch err, isDerived := get.verify(chain), chain[0].Subject.CommonName == derivedSubject; {
	case err == nil:
		return ""
	case authorities == nil && isDerived:
		return peerHasOtherKey
	case authorities == nil:
		return peerIsIssued
	case isDerived:
		return peerIsDerived
	default:
		return fmt.Sprintf(peerHasOtherCA, err)
	}
}
