package gateway

import (
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"go.uber.org/zap"

	"github.com/polylog-broker/polylog/gateway/internal/oldpeers"
)

// startupComplete is the line of RabbitMQ's log that Testcontainers waits for.
const startupComplete = "Server startup complete"

// The images of RabbitMQ, Kafka and Mosquitto have these paths. Ours has none of them, so a path
// that exists was mounted for the old broker.
var (
	oldSettings = []string{
		"/etc/rabbitmq/*.conf", "/etc/rabbitmq/*.config", "/etc/rabbitmq/*.json", "/etc/rabbitmq/conf.d/*.conf",
		"/etc/kafka/*.properties", "/mnt/shared/config/*.properties", "/mosquitto/config/*.conf",
	}
	oldData = []string{
		"/var/lib/rabbitmq", "/var/lib/kafka", "/bitnami", "/kafka", "/tmp/kafka-logs", "/tmp/kraft-combined-logs", "/mosquitto/data",
	}
)

// isImage reports whether the broker runs from the image, which sets container.guess.
func (g *Gateway) isImage() bool { return g.opts.isImage() }

func (o Options) isImage() bool { return o.Config.Set()["container.guess"] != "" }

// clusterAdvice names the settings that make one cluster of several containers.
const clusterAdvice = "give each POLYLOG_CLUSTER_LISTEN, POLYLOG_CLUSTER_ADVERTISE, POLYLOG_CLUSTER_SEEDS, " +
	"POLYLOG_CLUSTER_SECRET and POLYLOG_NODE, as docs/containers.md shows"

// checkNoOldPeers fails if a node without a cluster stands in the place of one of several brokers.
func (o Options) checkNoOldPeers() error {
	if !o.isImage() {
		return nil
	}
	found := oldpeers.Find(os.Environ(), os.DirFS("/"))
	if found.Several != "" {
		return fmt.Errorf("%s, but each container would run as a standalone broker with only some of the "+
			"messages: to form a cluster, %s; if this is the only broker, remove that setting", found.Several, clusterAdvice)
	}
	if found.Doubt != "" {
		o.Log.Warn("this broker runs standalone; if this setting was meant to cluster several brokers, "+clusterAdvice, zap.String("setting", found.Doubt))
	}
	return nil
}

// reportOldImage logs what a container still has of the broker whose image this one replaces.
func (g *Gateway) reportOldImage() {
	if !g.isImage() {
		return
	}
	c, root := g.opts.Config, os.DirFS("/")
	if c.Followed != nil {
		g.log.Info("applying environment variables of another broker's image", zap.Strings("variables", c.Followed))
	}
	for _, file := range unusedPaths(root, oldSettings, c.Definitions) {
		g.log.Warn("ignoring another broker's configuration file: use POLYLOG_* variables for settings, and POLYLOG_DEFINITIONS for a definitions file",
			zap.String("file", file))
	}
	volumes := slices.Clone(oldData)
	for _, name := range []string{"KAFKA_LOG_DIRS", "KAFKA_CFG_LOG_DIRS", "RABBITMQ_MNESIA_BASE", "RABBITMQ_MNESIA_DIR"} {
		volumes = append(volumes, strings.Split(os.Getenv(name), ",")...)
	}
	for _, dir := range unusedPaths(root, volumes, c.Data) {
		g.log.Warn("ignoring another broker's volume: mount a volume at the data directory, or messages will be lost when the container is removed",
			zap.String("volume", dir), zap.String("data", c.Data))
	}
}

// unusedPaths returns the paths that match a pattern, unless the path in use lies in them or holds
// them. Of nested paths it returns the first.
func unusedPaths(root fs.FS, patterns []string, used string) []string {
	found := []string{filepath.Clean(used)}
	for _, pattern := range patterns {
		names, _ := fs.Glob(root, strings.Trim(pattern, "/")) // a malformed pattern matches nothing
		for _, name := range names {
			name = "/" + name
			isNested := func(other string) bool {
				return strings.HasPrefix(other+"/", name+"/") || strings.HasPrefix(name, other+"/")
			}
			if !slices.ContainsFunc(found, isNested) {
				found = append(found, name)
			}
		}
	}
	return found[1:]
}
