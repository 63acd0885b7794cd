package cluster

import (
	"context"
	"encoding/json"
	"fmt"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"

	"github.com/polylog-broker/polylog/cluster/internal/natsd"
)

// voters returns the meta group as the embedded server knows it, with the servers' names where it
// knows them. The result is empty if there is no embedded server or its JetStream is off.
func (b *natsServer) voters() map[natsd.VoterID]string {
	all := map[natsd.VoterID]string{}
	if b.srv == nil {
		return all
	}
	accounts := b.srv.Raftz(&server.RaftzOptions{GroupFilter: natsd.MetaGroup})
	if accounts == nil {
		return all
	}
	for _, groups := range *accounts {
		if isVoter(b.metaNode()) { // a new server joins before it has a vote
			all[natsd.VoterID(groups[natsd.MetaGroup].ID)] = b.name
		}
		for id, peer := range groups[natsd.MetaGroup].Peers {
			all[natsd.VoterID(id)] = peer.Name
		}
	}
	return all
}

// connected returns the embedded server and the servers to which it has a route.
func (b *natsServer) connected() (map[natsd.VoterID]bool, error) {
	routes, err := b.srv.Routez(nil)
	if err != nil {
		return nil, err
	}
	all := map[natsd.VoterID]bool{natsd.VoterOf(b.name): true}
	for _, r := range routes.Routes {
		all[natsd.VoterOf(r.RemoteName)] = true
	}
	return all, nil
}

// reachesMajority reports whether the embedded server has routes to a majority of both the seeds
// and the voters. These can differ, because a node without its disk is reachable but has no vote.
func (b *natsServer) reachesMajority(seeds int, voters map[natsd.VoterID]string) bool {
	connected, _ := b.connected() // on error, count no servers
	return 2*len(connected) > seeds && 2*countReached(voters, connected) > len(voters)
}

func countReached(voters map[natsd.VoterID]string, connected map[natsd.VoterID]bool) (reached int) {
	for id := range voters {
		if connected[id] {
			reached++
		}
	}
	return reached
}

// streamFollowers returns the servers, except the stream's leader, that vote on the stream.
func (p *Peer) streamFollowers(ctx context.Context) ([]natsd.VoterID, error) {
	var info server.JSApiStreamInfoResponse // the client library leaves the ids out
	subject := fmt.Sprintf(server.JSApiStreamInfoT, p.o.streamName())
	if err := callJetStream(ctx, p.b.nc, subject, struct{}{}, &info); err != nil {
		return nil, err
	}
	var ids []natsd.VoterID
	if info.StreamInfo != nil && info.Cluster != nil {
		for _, r := range info.Cluster.Replicas {
			ids = append(ids, natsd.VoterID(r.Peer))
		}
	}
	return ids, nil
}

// removeVoter removes a server from the meta group, whose leader then removes it from the stream.
func (p *Peer) removeVoter(ctx context.Context, id natsd.VoterID) error {
	return p.callAsSystem(ctx, server.JSApiRemoveServer, server.JSApiMetaServerRemoveRequest{Peer: string(id)})
}

// callAsSystem makes a request that only the system account of the embedded server may make.
func (p *Peer) callAsSystem(ctx context.Context, subject string, request any) error {
	nc, err := nats.Connect("", nats.InProcessServer(p.b.srv), nats.UserInfo(systemUser, p.o.Secret))
	if err != nil {
		return err
	}
	defer nc.Close()
	return callJetStream(ctx, nc, subject, request, &server.ApiResponse{})
}

// removeStreamFollower removes a server from the stream's Raft group only.
func (p *Peer) removeStreamFollower(ctx context.Context, id natsd.VoterID) error {
	subject := fmt.Sprintf(server.JSApiStreamRemovePeerT, p.o.streamName())
	request := server.JSApiStreamRemovePeerRequest{Peer: string(id)}
	return callJetStream(ctx, p.b.nc, subject, request, &server.ApiResponse{})
}

func callJetStream(ctx context.Context, nc *nats.Conn, subject string, request any, answer interface{ ToError() error }) error {
	q, err := json.Marshal(request)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, apiTimeout)
	defer cancel()
	m, err := nc.RequestWithContext(ctx, subject, q)
	if err != nil {
		return err
	}
	if err := json.Unmarshal(m.Data, answer); err != nil {
		return err
	}
	return answer.ToError()
}

// metaNode returns the embedded server's Raft node in the meta group, or nil without JetStream.
func (b *natsServer) metaNode() server.RaftNode {
	for _, group := range natsd.RaftGroups(b.srv) {
		if group.Group() == natsd.MetaGroup {
			return group
		}
	}
	return nil
}

// streamNode returns the embedded server's Raft node in the stream's group, or nil if it has no
// replica.
func (b *natsServer) streamNode() server.RaftNode {
	for _, group := range natsd.RaftGroups(b.srv) {
		if group.Group() != natsd.MetaGroup {
			return group
		}
	}
	return nil
}
