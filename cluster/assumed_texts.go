package cluster

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"net"
	"regexp"
	"strings"
	"syscall"

	"github.com/nats-io/nats.go/jetstream"
)

// This file has the log lines and the names of NATS that this package understands.

// routine lists the beginnings of the warnings that NATS gives in every start. If a start does not
// get on, retry logs what the node waits for.
var routine = []string{
	"Plaintext passwords", // they are in memory only
	"Waiting for routing to be established",
	"JetStream has not established contact with a meta leader",
	"JetStream is still recovering meta layer",
	"Metalayer blocking snapshot took 0.",                    // less than a second
	"TLS certificate chain and hostname of solicited routes", // verifyNode checks the chain
}

// critical matches the errors after which JetStream, or one of its streams, stores nothing more.
// NATS tells an embedding program of them in no other way, and logs some of them as warnings.
var critical = regexp.MustCompile(`(?i)critical write error|will be disabled|disabling JetStream`)

// beyondRepair matches the lines in which NATS reports such damage.
var beyondRepair = regexp.MustCompile(`(?i)snapshot corrupt|corrupt peer state`)

// abortedHandshake ends the error about a connection that was closed without a word, as by a node
// that looks whether this one listens.
const abortedHandshake = "TLS route handshake error: EOF"

// hangUpNotice matches the line in which NATS tells of a hangUp, as it does in no other way. A
// route that either server has given up for want of answers is closed with another reason.
var hangUpNotice = regexp.MustCompile(
	`^(\S+) - .*Router connection closed: (?:Client Closed|Read Error|Write Error) - Remote: (\S+), Host: (\S+)$`)

func parseHangUp(line string) (h hangUp, is bool) {
	m := hangUpNotice.FindStringSubmatch(line)
	if m == nil {
		return h, false
	}
	host, port, err := net.SplitHostPort(m[3])
	if err == nil && (host == "" || net.ParseIP(host).IsUnspecified()) {
		host, _, err = net.SplitHostPort(m[1]) // it listens on all its addresses
	}
	return hangUp{m[2], net.JoinHostPort(host, port)}, err == nil
}

// firstRefusal reports whether a line says that the first attempt to reach a node was refused, and
// returns the node's address. That is normal, because one node starts before the others.
func firstRefusal(format string, args []any) (addr string, is bool) {
	if !strings.HasPrefix(format, "Error trying to connect to route") || len(args) != 2 || args[0] != 1 {
		return "", false
	}
	err, _ := args[1].(error)
	dial, is := errors.AsType[*net.OpError](err)
	if !is || !errors.Is(err, syscall.ECONNREFUSED) {
		return "", false
	}
	return fmt.Sprint(dial.Addr), true
}

// metaGroup is the name of the Raft group that keeps the list of streams and servers.
const metaGroup = "_meta_"

// voterOf returns the id that NATS derives from a server's name.
func voterOf(serverName string) voterID {
	const base62 = "0123456789ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz"
	sum := sha256.Sum256([]byte(serverName))
	id := sum[:8]
	for i, b := range id {
		id[i] = base62[int(b)%len(base62)]
	}
	return voterID(id)
}

// isServer reports whether a follower is the server of this name. For a server that NATS has not
// met since its start, it gives a sentence with the id in place of the name.
func isServer(f *jetstream.PeerInfo, name string) bool {
	return name != "" && (f.Name == name || strings.Contains(f.Name, string(voterOf(name))))
}
