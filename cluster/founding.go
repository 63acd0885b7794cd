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
)

// A replicated log that began without a node's data would shut that node out for good. So one
// begins only when each seed, and every other node that runs, has told what its log holds.

// findReplicatedLog finds the replicated log, or founds it.
func (p *Peer) findReplicatedLog(ctx context.Context, at *position) (s *stream, err error) {
	err = retry(ctx, &p.o, "looking for the replicated log of the cluster", func(ctx context.Context) error {
		if err := p.releaseIfDue(ctx); err != nil {
			return err
		}
		s, err = findStream(ctx, p.js, &p.o)
		if err == nil || errors.Is(err, errNoStream) { // the meta group has a leader
			p.b.release()
		}
		if errors.As(err, new(*VersionError)) {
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
			copies = min(copies, max(len(all), 2)) // resize adds the rest when there are nodes for them
		}
		if founder != p.o.Node {
			return fmt.Errorf("node '%s' is about to create the replicated log", founder)
		}
		s, err = createStream(ctx, p.js, &p.o, baseFor(at.last), at.origin(), copies)
		if err == nil {
			p.o.Logf("created the replicated log of cluster '%s' with %d replicas", p.o.Name, s.replicas)
		}
		return err
	})
	return s, err
}

// greet returns the greetings of all nodes, this one's among them. It leaves out those of scouts.
func (p *Peer) greet(ctx context.Context) ([]greeting, error) {
	all, err := sayHello(ctx, p.b.nc, &p.o, helloWait)
	return slices.DeleteFunc(all, func(g greeting) bool { return g.Node == "" }), err
}

// holdBackIfBlank keeps a server without a history from standing for election in the meta group.
// Two such servers would elect one another while the members are down. The members would follow
// that leader when they return, and NATS would delete the stream of which it knows nothing.
func (b *natsServer) holdBackIfBlank() {
	if meta := b.metaNode(); meta != nil && isBlank(meta) {
		meta.SetObserver(true) // it still votes
		b.heldBack.Store(true)
	}
}

func isBlank(group server.RaftNode) bool {
	index, _, _ := group.Progress()
	return index == 0
}

// release ends what holdBackIfBlank has begun.
func (b *natsServer) release() {
	if b.heldBack.Swap(false) {
		if meta := b.metaNode(); meta != nil {
			meta.SetObserver(false)
		}
	}
}

// releaseIfDue releases a server that a leader has reached. If all servers are held back, it begins
// the first election, or returns the seed for which that must wait.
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

// chooseFounder returns the node that has data, or else the first by name. The error says why that
// cannot be decided yet, or ever (*permanentError).
func chooseFounder(all []greeting) (string, error) {
	if len(all) == 0 {
		return "", errors.New("no node has answered yet")
	}
	slices.SortFunc(all, func(a, b greeting) int { return cmp.Or(cmp.Compare(b.Last, a.Last), cmp.Compare(a.Node, b.Node)) })
	if i := slices.IndexFunc(all, func(g greeting) bool { return g.JoinInfo != nil }); i >= 0 {
		return "", fmt.Errorf("NATS cannot find the replicated log yet, although node '%s' accepts writes", all[i].Node) // it may be brand new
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

// checkSeeds returns an error unless each seed is among the nodes that have greeted. Their number
// would not do: empty nodes that are no seeds could make up for the seed that has the data.
func (p *Peer) checkSeeds(ctx context.Context, all []greeting) error {
	for _, seed := range p.o.Seeds {
		if seed == cmp.Or(p.o.Advertise, p.o.Listen) {
			continue // behind NAT, a node may not reach its own address
		}
		name, err := p.o.serverAt(ctx, seed)
		if err == nil && !slices.ContainsFunc(all, func(g greeting) bool { return g.hasServer(name) }) {
			err = errors.New("it is starting, or belongs to another cluster")
		}
		if err != nil { // it is not wrapped, because retry would take a timeout for one of JetStream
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

// serverAt returns the name of the embedded server at an address, which NATS says first on each
// route.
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
