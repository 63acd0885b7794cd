package server

import (
	"context"
	"errors"
	"net/http"
	"time"

	"go.uber.org/zap"

	"github.com/polylog-broker/polylog/gateway/web/api"
	"github.com/polylog-broker/polylog/viewlayer/access"
	"github.com/polylog-broker/polylog/viewlayer/audit"
)

const (
	// StaleHeader is the response header that explains why a backup may lack messages that other nodes
	// have confirmed.
	StaleHeader = "Polylog-Stale"
	// BackupStall is how long either side of a backup waits for the other. The timeout matters because
	// the log cannot remove old files during a backup.
	BackupStall = 2 * time.Minute
	// backupCatchUp is how long a backup waits for the replicated log. It is long enough for an
	// election.
	backupCatchUp = 20 * time.Second
)

// serveBackup answers GET /backup with a snapshot of the log, as a tar archive. It requires
// http.secret or an administrator's login.
func (g *Gateway) serveBackup(w http.ResponseWriter, r *http.Request) {
	caller, err := g.callerOf(r)
	if _, _, hasPassword := r.BasicAuth(); err != nil && !hasPassword && g.opts.Config.HTTP.Secret != "" {
		g.trailOf(r, "http.secret").Add(audit.Event{Action: "login", Outcome: audit.Refused})
	} else if err == nil && caller.Table != nil {
		err = caller.Table.AllowTag(caller.Identity, access.TagAdministrator)
	} else if err == nil && !g.opened.Load() {
		err = errors.New("the broker is starting")
	}
	if err != nil {
		api.WriteCommand(w, nil, err)
		return
	}
	ctx, cancel := context.WithTimeout(r.Context(), backupCatchUp)
	defer cancel()
	if err := g.store.CatchUp(ctx); err != nil {
		w.Header().Set(StaleHeader, err.Error())
	}
	snapshot, err := g.store.Snapshot(r.Context())
	g.trailOf(r, caller.Name()).Record(audit.Event{Action: "backup"}, err) // even an aborted download has exposed data
	if err != nil {
		http.Error(w, err.Error(), http.StatusServiceUnavailable)
		return
	}
	defer snapshot.Close() // Close only unpins files
	g.outdateBackup(r.Context())
	w.Header().Set("Content-Type", "application/x-tar")
	if err := snapshot.WriteArchive(stallWriter{w}); err != nil {
		g.log.Warn("a backup was aborted", zap.String("client", r.RemoteAddr), zap.Error(err))
		panic(http.ErrAbortHandler) // the client must not mistake this for a complete response
	}
	g.log.Info("a backup was sent", zap.String("client", r.RemoteAddr), zap.Int("files", len(snapshot.Files)))
}

// stallWriter gives each write its own deadline, because a whole backup may take hours.
type stallWriter struct{ to http.ResponseWriter }

func (w stallWriter) Write(p []byte) (int, error) {
	if err := http.NewResponseController(w.to).SetWriteDeadline(time.Now().Add(BackupStall)); err != nil {
		return 0, err
	}
	return w.to.Write(p)
}
