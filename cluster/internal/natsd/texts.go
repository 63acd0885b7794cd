package natsd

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

// This file parses the log lines and names of NATS.

// Routine lists the prefixes of warnings that NATS logs on every startup. They can be dropped,
// because the node itself logs what it is waiting for if startup stalls.
var Routine = []string{
	"Plaintext passwords", // the passwords are only in memory
	"Waiting for routing to be established",
	"JetStream has not established contact with a meta leader",
	"JetStream is still recovering meta layer",
	"Metalayer blocking snapshot took 0.",                    // less than a second
	"TLS certificate chain and hostname of solicited routes", // verifyNode checks the chain
}

// Critical matches the errors after which JetStream, or one of its streams, stores nothing more.
// NATS reports them only through its log, and logs some of them as warnings.
var Critical = regexp.MustCompile(`(?i)critical write error|will be disabled|disabling JetStream`)

// BeyondRepair matches the log lines for corruption that NATS cannot repair.
var BeyondRepair = regexp.MustCompile(`(?i)snapshot corrupt|corrupt peer state`)

// AbortedHandshake is the suffix of the error for a connection that closed without sending
// anything, such as another node's port check.
const AbortedHandshake = "TLS route handshake error: EOF"

// Incompatible matches the errors that a node with another TLS setting or secret causes.
var Incompatible = regexp.MustCompile(`TLS route handshake error|parser ERROR|authentication error|Authorization Violation`)

var refusedSecret = regexp.MustCompile(`^(\S+) - .*Route Error '?Authorization Violation`)

// ParseRefusedSecret returns the address of the node that has refused this server's password.
func ParseRefusedSecret(line string) (address string, is bool) {
	if m := refusedSecret.FindStringSubmatch(line); m != nil {
		return m[1], true
	}
	return "", false
}

// hangUpNotice matches the log line for a remotely closed route, which NATS reports in no other
// way. It does not match routes closed after a ping timeout.
var hangUpNotice = regexp.MustCompile(
	`^(\S+) - .*Router connection closed: (?:Client Closed|Read Error|Write Error) - Remote: (\S+), Host: (\S+)$`)

// ParseHangUp reads a line that hangUpNotice matches.
func ParseHangUp(line string) (h HangUp, is bool) {
	m := hangUpNotice.FindStringSubmatch(line)
	if m == nil {
		return h, false
	}
	host, port, err := net.SplitHostPort(m[3])
	if err == nil && (host == "" || net.ParseIP(host).IsUnspecified()) {
		host, _, err = net.SplitHostPort(m[1]) // the server listens on all its addresses
	}
	return HangUp{m[2], net.JoinHostPort(host, port)}, err == nil
}

// FirstRefusal reports whether a line says that the first attempt to reach a node was refused, and
// returns the node's address. That is normal, because one node starts before the others.
func FirstRefusal(format string, args []any) (addr string, is bool) {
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

// MetaGroup is the name of the Raft group that keeps the list of streams and servers.
const MetaGroup = "_meta_"

// VoterOf returns the id that NATS derives from a server's name.
func VoterOf(serverName string) VoterID {
	const base62 = "0123456789ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz"
	sum := sha256.Sum256([]byte(serverName))
	id := sum[:8]
	for i, b := range id {
		id[i] = base62[int(b)%len(base62)]
	}
	return VoterID(id)
}

// IsServer reports whether a follower is the server of this name. For a server that NATS has not
// seen since startup, f.Name is a sentence that contains the server's id.
func IsServer(f *jetstream.PeerInfo, name string) bool {
	return name != "" && (f.Name == name || strings.Contains(f.Name, string(VoterOf(name))))
}

// HangUp is a route that was closed from its other end.
type HangUp struct {
	Server  string
	Address string // the remote server's listen address
}

// VoterID is the id under which the Raft groups of NATS know a server. The groups store no names,
// so after a restart NATS knows a server's name only once that server has connected.
type VoterID string
