package harness

import (
	"crypto/tls"
	"errors"
	"time"

	"github.com/nats-io/nats-server/v2/server"
)

// StartNATS starts a NATS server in this process, as docs/operate/cluster.md asks. secure may be
// nil.
func StartNATS(dir string, secure *tls.Config) (*server.Server, error) {
	const limit = time.Minute
	s, err := server.NewServer(&server.Options{
		Host: "127.0.0.1", Port: server.RANDOM_PORT, NoLog: true, NoSigs: true, TLSConfig: secure, TLSTimeout: limit.Seconds(),
		JetStream: true, StoreDir: dir, SyncAlways: true, MaxPayload: 2 << 20,
	})
	if err != nil {
		return nil, err
	}
	s.Start()
	if !s.ReadyForConnections(limit) {
		s.Shutdown()
		return nil, errors.New("NATS did not start")
	}
	return s, nil
}

// OutsideEnv returns the settings of nodes that use such a server. They need Broker.Single too,
// which drops the flags of the embedded server.
func OutsideEnv(url string) []string {
	return []string{"POLYLOG_CLUSTER_NATS=" + url, "POLYLOG_CLUSTER_REPLICAS=1", "POLYLOG_CLUSTER_STREAM_BYTES=256MiB"}
}
