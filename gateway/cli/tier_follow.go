package cli

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"net"
	"net/http"
	"os"
	"time"

	"github.com/polylog-broker/polylog/gateway/tiering/standby"
	"github.com/polylog-broker/polylog/gateway/web/http10"
	"github.com/polylog-broker/polylog/internal/printable"
	"github.com/polylog-broker/polylog/logstore/bucket/pieces"
	"github.com/polylog-broker/polylog/logstore/restored"
)

const (
	// standbyPoll is the interval between two listings of the snapshots. It adds to a standby's lag.
	standbyPoll = time.Second
	// standbyRetry is the pause after a failed update.
	standbyRetry = 5 * time.Second
	// standbyReminder is how often a standby prints its age while no snapshot arrives.
	standbyReminder = time.Minute
	// standbyHTTPLimit is the timeout for a metrics request, and for an idle connection.
	standbyHTTPLimit = 30 * time.Second
)

// followFlags are the flags that make `tier restore` a standby.
type followFlags struct {
	isOn, once bool
	metrics    string
}

func (ff *followFlags) addTo(fs *flag.FlagSet) {
	fs.BoolVar(&ff.isOn, "follow", false, "run a warm standby, which keeps DIR at the newest snapshot")
	fs.BoolVar(&ff.once, "once", false, "with -follow, exit as soon as DIR has the newest snapshot")
	fs.StringVar(&ff.metrics, "metrics", "", "with -follow, serve /metrics at this `ADDRESS`")
}

func (ff *followFlags) run(ctx context.Context, env Env, o standby.Options, effects *restoreEffects) (err error) {
	// A standby can be killed at any time, so it cannot change the owner of its files when it exits.
	if info, err := os.Stat(o.Dir); err == nil && os.Geteuid() == 0 && ownerOf(info).Uid != 0 {
		return fmt.Errorf("run the standby as the owner of %s (uid %d), because the broker could not open root's files", o.Dir, ownerOf(info).Uid)
	}
	r := &standbyRun{env: env, dir: o.Dir}
	o.Progress = func(done, total int64) { r.progress.show(done, total) }
	if r.Follower, err = standby.Open(o); err != nil {
		return err
	}
	defer func() {
		if err = errors.Join(err, r.Close()); err == nil && ff.once {
			effects.followsCluster = r.Current().Clustered
			effects.print(ctx, env.Stdout, o.Dir, r.Current().Time)
		}
	}()
	effects.resubscribe = effects.resubscribe && restored.WantsResubscribe(o.Dir)
	if err := effects.mark(o.Dir, time.Time{}); err != nil {
		return err
	}
	if ff.metrics != "" {
		ln, err := net.Listen("tcp", ff.metrics)
		if err != nil {
			return fmt.Errorf("-metrics: %w", err)
		}
		server := &http.Server{Handler: r.Metrics(), ReadTimeout: standbyHTTPLimit, WriteTimeout: standbyHTTPLimit}
		defer http10.Guard(server)()
		go server.Serve(ln) // Serve returns when the server is closed
	}
	if !ff.once {
		return r.follow(ctx)
	}
	if err := r.update(ctx); err != nil {
		return err
	}
	if checkSuperseded(ctx, env, o.Bucket, r.Current()) {
		fmt.Fprintln(env.Stdout, "WARNING: 'polylog tier adopt' was run after this snapshot, so anything that its broker has confirmed since is missing. "+
			"If that broker still exists, take a snapshot there (for a cluster, with 'polylog tier retire'), and repeat this command.")
	}
	return nil
}

// standbyRun is a follower that reports to the operator.
type standbyRun struct {
	*standby.Follower
	env      Env
	dir      string
	progress *progress

	reported   uint64 // number of the last reported snapshot
	reportedAt time.Time
}

// follow updates the directory until ctx ends.
func (r *standbyRun) follow(ctx context.Context) error {
	for ctx.Err() == nil {
		pause := standbyPoll
		if err := r.update(ctx); errors.Is(err, standby.ErrAmbiguous) {
			return err
		} else if err != nil && ctx.Err() == nil {
			pause = standbyRetry
			fmt.Fprintf(r.env.Stderr, "warning: %v\n", err)
		}
		select {
		case <-ctx.Done():
		case <-time.After(pause):
		}
	}
	fmt.Fprintln(r.env.Stdout, "stopped:", r.state())
	return nil
}

func (r *standbyRun) update(ctx context.Context) error {
	r.progress = r.env.progress("downloading and verifying the snapshot")
	err := r.Update(ctx)
	r.progress.end()
	switch {
	case errors.Is(err, standby.ErrAmbiguous):
		return err
	case errors.Is(err, pieces.ErrCorrupt):
		return fmt.Errorf("%s; run 'polylog tier check' on the primary to have it replaced; %s", printable.Line(err.Error()), r.state())
	case err != nil:
		return fmt.Errorf("%s; %s", printable.Line(err.Error()), r.state())
	}
	if number := r.Current().Number; number != r.reported || time.Since(r.reportedAt) >= standbyReminder {
		r.reported, r.reportedAt = number, time.Now()
		fmt.Fprintln(r.env.Stdout, r.state())
	}
	return nil
}

func (r *standbyRun) state() string {
	s := r.Current()
	if s == nil {
		return r.dir + " has no complete snapshot yet"
	}
	return fmt.Sprintf("%s has snapshot %d of %s, %s, %s old", r.dir, s.Number, stamp(s.Time), inBytes(s.Bytes()), dataAge(time.Since(s.Time)))
}
