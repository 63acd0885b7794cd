package cluster

import (
	"bufio"
	"cmp"
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"strings"
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/polylog-broker/polylog/internal/errtype"
)

// Creating the replicated log without a node's existing data would exclude that data permanently.
// It is therefore created only after every seed and every other running node has reported what its
// log holds.

// findReplicatedLog looks up the replicated log's stream, and creates it for a new cluster.
func (p *Peer) findReplicatedLog(ctx context.Context, at *position) (s *stream, err error) {
	err = retry(ctx, &p.o, "looking for the replicated log of the cluster", func(ctx context.Context) error {
		if err := p.releaseIfDue(ctx); err != nil {
			return err
		}
		s, err = findStream(ctx, p.js, &p.o)
		if err == nil || errors.Is(err, errNoStream) { // the meta group has a leader
			p.b.release()
		}
		if errtype.Is[*VersionError](err) {
			return &permanentError{err}
		}
		if !errors.Is(err, errNoStream) {
			return err
		}
		all, err := p.greet(ctx)
		if err != nil {
			return err
		}
		founder, err := chooseFounder(all)
		if err != nil {
			return err
		}
		copies := p.o.Replicas
		if len(p.o.External) == 0 {
			if err := p.checkSeeds(ctx, all); err != nil {
				return err
			}
			copies = min(copies, max(len(all), 2)) // resize adds the other replicas once there are nodes for them
		}
		if founder != p.o.Node {
			return fmt.Errorf("node '%s' is about to create the replicated log", founder)
		}
		s, err = createStream(ctx, p.js, &p.o, baseFor(at.last), at.origin(), copies)
		if err == nil {
			p.o.log.Infof("created the replicated log of cluster '%s' with %d replicas", p.o.Name, s.replicas)
		}
		return err
	})
	return s, err
}

// greet collects the greetings of all nodes, including this one. It omits nodes that are still in
// discovery (scout.go).
func (p *Peer) greet(ctx context.Context) ([]greeting, error) {
	all, err := sayHello(ctx, p.b.nc, &p.o, helloWait)
	return slices.DeleteFunc(all, func(g greeting) bool { return g.Node == "" }), err
}

// holdBackIfBlank prevents a server with an empty Raft log from campaigning in the meta group. Two
// such servers could elect a leader while the members are down. The returning members would follow
// that leader, and NATS would delete the stream because the leader does not know it.
func (b *natsServer) holdBackIfBlank() {
	if meta := b.metaNode(); meta != nil && isBlank(meta) {
		meta.SetObserver(true) // an observer still votes
		b.heldBack.Store(true)
	}
}

func isBlank(group server.RaftNode) bool {
	index, _, _ := group.Progress()
	return index == 0
}

// release allows a server to campaign again after holdBackIfBlank.
func (b *natsServer) release() {
	if b.heldBack.Swap(false) {
		if meta := b.metaNode(); meta != nil {
			meta.SetObserver(false)
		}
	}
}

// releaseIfDue lets a held-back server campaign once a leader has contacted it. If all servers are
// held back, it starts the first election, or returns an error that names a missing seed.
func (p *Peer) releaseIfDue(ctx context.Context) error {
	if !p.b.heldBack.Load() {
		return nil
	}
	meta := p.b.metaNode()
	if meta == nil || !isBlank(meta) {
		p.b.release()
		return nil
	}
	all, err := p.greet(ctx)
	if err != nil || slices.ContainsFunc(all, func(g greeting) bool { return !g.HeldBack }) {
		return err
	}
	if err := p.checkSeeds(ctx, all); err != nil {
		return err
	}
	p.b.release()
	return meta.Campaign()
}

// chooseFounder picks the node that creates the replicated log: the one with data, or else the
// first by name. It returns an error if it cannot decide yet, or a *permanentError if it never can.
func chooseFounder(all []greeting) (string, error) {
	if len(all) == 0 {
		return "", errors.New("no node has answered yet")
	}
	slices.SortFunc(all, func(a, b greeting) int { return cmp.Or(cmp.Compare(b.Last, a.Last), cmp.Compare(a.Node, b.Node)) })
	if i := slices.IndexFunc(all, func(g greeting) bool { return g.JoinInfo != nil }); i >= 0 {
		// The stream may have just been created.
		return "", fmt.Errorf("NATS cannot find the replicated log yet, although node '%s' accepts writes", all[i].Node)
	}
	if i := slices.IndexFunc(all, func(g greeting) bool { return g.Identity != "" }); i >= 0 {
		return "", &permanentError{fmt.Errorf("node '%s' follows a replicated log that no longer exists, probably "+
			"because most disks were lost or a backup was restored: %s", all[i].Node, recoverAdvice)}
	}
	if len(all) > 1 && all[1].Last > 0 {
		return "", &permanentError{fmt.Errorf("the nodes '%s' and '%s' both have existing data, but a new cluster can start from only one node's data: "+
			"choose one, and move the other data directories away; their messages will not be in the cluster",
			all[0].Node, all[1].Node)}
	}
	if i := slices.IndexFunc(all, func(g greeting) bool { return !g.Ready }); i >= 0 {
		return "", fmt.Errorf("node '%s' has not read its log yet", all[i].Node)
	}
	return all[0].Node, nil
}

// checkSeeds returns an error unless every seed has sent a greeting. Counting greetings is not
// enough, because an empty non-seed node could stand in for the seed that has the data.
func (p *Peer) checkSeeds(ctx context.Context, all []greeting) error {
	for _, seed := range p.o.Seeds {
		if seed == cmp.Or(p.o.Advertise, p.o.Listen) {
			continue // behind NAT, a node may not reach its own address
		}
		name, err := p.o.serverAt(ctx, seed)
		if err == nil && !slices.ContainsFunc(all, func(g greeting) bool { return g.hasServer(name) }) {
			err = errors.New("it is starting, or belongs to another cluster")
		}
		if err != nil { // not wrapped, or retry would report a JetStream timeout
			return fmt.Errorf("cannot create the replicated log until all nodes of cluster.seeds are running, "+
				"and %s is missing (%v): start that node with the cluster's settings, or, if it "+
				"was removed from the cluster, correct cluster.seeds on all nodes", seed, err)
		}
	}
	return nil
}

func (g *greeting) hasServer(name string) bool {
	return g.Server == name || g.Server == "" && g.Node == nodeInServerName(name)
}

// serverAt returns the name of the embedded server at an address, taken from the INFO line that
// NATS sends on connect.
func (o *Options) serverAt(ctx context.Context, address string) (string, error) {
	conn, err := (&net.Dialer{Timeout: scoutLimit}).DialContext(ctx, "tcp", address)
	if err != nil {
		return "", err
	}
	defer conn.Close()                           // nothing was sent
	conn.SetDeadline(time.Now().Add(scoutLimit)) // it fails only on a closed connection
	var routes server.ClusterOpts
	var from io.Reader = conn
	o.TLS.secureRoutes(&routes)
	if routes.TLSConfig != nil {
		from = tls.Client(conn, routes.TLSConfig)
	}
	line, err := bufio.NewReader(io.LimitReader(from, 64<<10)).ReadString('\n')
	if err != nil {
		return "", err
	}
	var info server.Info
	if text, is := strings.CutPrefix(line, "INFO "); !is || json.Unmarshal([]byte(text), &info) != nil || info.Name == "" {
		return "", errors.New("another program is listening on that address")
	}
	return info.Name, nil
}
