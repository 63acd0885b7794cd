package server

import (
	"fmt"
	"os"

	"go.uber.org/zap"

	"github.com/polylog-broker/polylog/gateway/config"
	"github.com/polylog-broker/polylog/gateway/problem"
	"github.com/polylog-broker/polylog/gateway/server/oldpeers"
	"github.com/polylog-broker/polylog/internal/printable"
	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/viewlayer/access"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// startupComplete is the line of RabbitMQ's log that Testcontainers waits for.
const startupComplete = "Server startup complete"

// importsOldFilesKey exists in a log that was created by an image that imports the old broker's
// files. Other logs have been in use without those files, and an upgrade must not change that.
const importsOldFilesKey = "gateway/imports-old-files"

func (g *Gateway) importsOldFiles() bool {
	_, marked := g.store.Get(importsOldFilesKey)
	return marked
}

// firstStartOps returns the operations that are committed with a new log's cluster ID.
func (g *Gateway) firstStartOps() []logstore.Op {
	var ops []logstore.Op
	if g.omitsGuest {
		ops = append(ops, access.WithoutGuest())
	}
	if !g.isImage() {
		return ops
	}
	ops = append(ops, logstore.Put(importsOldFilesKey, []byte{1}))
	if g.definesOnlyOtherUsers() {
		ops = append(ops, logstore.Put(guestReplacedKey, []byte{1}))
	}
	return ops
}

// isImage reports whether the broker runs from the image, which sets container.guess.
func (g *Gateway) isImage() bool { return g.opts.isImage() }

func (o Options) isImage() bool { return o.Config.Set()["container.guess"] != "" }

// clusterAdvice names the settings that make one cluster of several containers.
const clusterAdvice = "give each POLYLOG_CLUSTER_LISTEN, POLYLOG_CLUSTER_ADVERTISE, POLYLOG_CLUSTER_SEEDS, " +
	"POLYLOG_CLUSTER_SECRET and POLYLOG_NODE, as docs/operate/containers.md shows"

// checkNoOldPeers fails if a single node replaces one broker of a multi-broker cluster.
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

// claimOldVolume changes the data directory if another service shares the old broker's volume.
func (o Options) claimOldVolume() (release func(), err error) {
	storage := &o.Config.OldImage.Storage
	release, err = storage.Claim()
	if storage.IsShared() {
		o.Config.Data = storage.Dir
	}
	return release, err
}

// logOldVariables logs the variables of the replaced image that have taken effect.
func (g *Gateway) logOldVariables() {
	if followed := g.opts.Config.Followed; followed != nil {
		g.log.Info("applying environment variables of another broker's image", zap.Strings("variables", followed))
	}
}

// findOldImageProblems reports the parts of the old broker's setup that are not in effect.
func (g *Gateway) findOldImageProblems(l *problemList) {
	report := func(kind string, details ...string) {
		for _, detail := range details {
			l.report(kind, problem.Facts{Detail: printable.Line(detail)})
		}
	}
	old := &g.opts.Config.OldImage
	if old.Storage.Misplaced != "" {
		report("image-volume", old.Storage.Misplaced)
	}
	if old.Storage.IsShared() {
		report("image-setting", "another broker uses the same volume, so this one has a separate log; keep it with POLYLOG_DATA="+old.Storage.Dir)
	}
	report("image-data", old.Storage.NotImported...)
	report("image-setting", old.Ignored...)
	if failures := g.importFailures.Load(); failures != nil {
		for _, err := range *failures {
			report("image-setting", err.Error())
		}
	}
	if logins := g.views.logins; g.plan.guess.anonymous && g.definitionsLimitGuest() && logins.HasDefaultGuest() &&
		logins.Table().Permissions(config.GuestUser, topic.DefaultNamespace) != nil {
		report("image-setting", "anonymous clients are refused outside the container, because the definitions limit guest in the vhost /; "+
			"let them log in as guest, or set mqtt.anonymous")
	}
	if old.DefaultUserIsLocal && g.importsOldFiles() {
		report("image-setting", "the user from "+g.opts.Config.Set()["users"]+" can log in only inside the container, because the definitions do not have it")
	}
	if len(old.Kafka.Passwords) > 0 && !g.importsOldFiles() {
		report("image-setting", "Kafka's users were not imported: "+errOlderData.Error())
	}
	if source := oldLoginSource(g.opts.Config); source != "" && !g.views.logins.Table().HasLogins() {
		report("image-setting", source+" requires a login, but there are no users; add them with 'polylog user'")
	}
}
