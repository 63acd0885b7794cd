package server

import (
	"fmt"

	"go.uber.org/zap"
	"golang.org/x/sys/unix"

	"github.com/polylog-broker/polylog/gateway/web/httpserver"
)

const (
	// filesBeside is the maximum number of open files and sockets apart from client connections and
	// sealed segments. It covers the log's active files, the listeners, the Go runtime and HTTP.
	filesBeside = 64 + httpserver.ConnectionsMax
	// connectionsLeast is the lowest connection limit with which the broker starts.
	connectionsLeast = 16
)

// connectionsMax returns the connection limit for all protocols together. That is the configured
// limit, or less if the open file limit is too low. Clients must never use up the file descriptors
// that the log needs, because the log fails if it cannot open its next file.
func (g *Gateway) connectionsMax() (int64, error) {
	want := g.plan.most
	var may unix.Rlimit
	if err := unix.Getrlimit(unix.RLIMIT_NOFILE, &may); err != nil {
		return want, nil // no open file limit is known
	}
	return connectionsWithin(want, uint64(may.Cur), g.plan.store.OpenFiles, g.log)
}

// httpConnections is the HTTP connection limit, if the open file limit allows it.
const httpConnections = 1024

// httpConnectionsMax returns the HTTP connection limit: the file descriptors that clients leave
// unused, but at least HTTP's share of filesBeside.
func (g *Gateway) httpConnectionsMax() int {
	var may unix.Rlimit
	if err := unix.Getrlimit(unix.RLIMIT_NOFILE, &may); err != nil {
		return httpConnections
	}
	taken := uint64(g.plan.store.OpenFiles) + filesBeside + uint64(g.all.max)
	left := uint64(may.Cur) - min(taken, uint64(may.Cur))
	return httpserver.ConnectionsMax + int(min(left, httpConnections-httpserver.ConnectionsMax))
}

func connectionsWithin(want int64, files uint64, openFiles int, log *zap.Logger) (int64, error) {
	needed := uint64(openFiles) + filesBeside
	if files >= needed+uint64(want) {
		return want, nil
	}
	if files < needed+connectionsLeast {
		return 0, fmt.Errorf("the process may open %d files (ulimit -n) and needs %d with storage.open_files of %d: raise the limit or lower the setting",
			files, needed+connectionsLeast, openFiles)
	}
	left := int64(files - needed)
	log.Warn("the limit on open files is too low for limits.connections, so fewer connections are allowed", zap.Uint64("files", files), zap.Uint64("needed", needed+uint64(want)),
		zap.Int64("connections_max", left))
	return left, nil
}
