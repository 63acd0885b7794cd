package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/polylog-broker/polylog/cluster"
	"github.com/polylog-broker/polylog/gateway/config"
	"github.com/polylog-broker/polylog/gateway/tiering"
	"github.com/polylog-broker/polylog/gateway/tiering/standby"
	"github.com/polylog-broker/polylog/internal/errtype"
	"github.com/polylog-broker/polylog/internal/printable"
	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/bucket"
	"github.com/polylog-broker/polylog/logstore/bucket/bucketretry"
	"github.com/polylog-broker/polylog/logstore/vfs"
	"github.com/polylog-broker/polylog/viewlayer/tier"
)

func tierRestoreCommand() Command {
	return Command{
		Name: "restore", Summary: "restore a data directory from the latest snapshot in the bucket",
		Usage: `polylog tier restore [flags] DIR

Disaster recovery for a broker that has lost all its disks. Downloads the latest snapshot from the
bucket to the new directory DIR, and verifies it. Queues, offsets, sessions and users revert to the
time of the snapshot. Writes confirmed after that are lost.

The command uses the same tier.* settings as serve, and does not modify the bucket.

  1. Stop all nodes, and move any remaining data directories aside.
  2. Run the command on one node, with its data directory as DIR.
  3. Start all nodes. In a cluster, the others copy the restored log.
  4. Run 'polylog tier adopt'. Until then, the broker treats the bucket as read-only.

-follow runs a warm standby, which keeps DIR at the latest snapshot and can resume after a restart.
To fail over, stop it and continue with step 3. A broker started from that directory does not
connect to remote brokers until step 4.`,
		Run: runTierRestore,
	}
}

func runTierRestore(ctx context.Context, env Env, args []string) int {
	fs := env.Flags()
	var s settings
	s.addGeneralTo(fs)
	var effects restoreEffects
	effects.addTo(fs)
	var follow followFlags
	follow.addTo(fs)
	onlyList := fs.Bool("list", false, "list the snapshots in the bucket without restoring one")
	id := fs.String("cluster-id", "", "restore the broker with this `ID`, if several share the bucket")
	number := fs.Uint64("snapshot", 0, "restore this snapshot `NUMBER` instead of the latest")
	given, code, ok := env.parseMixed(fs, args)
	if !ok {
		return code
	}
	if len(given) > 1 || len(given) == 0 && !*onlyList {
		return env.Misused("expected one directory, got %d", len(given))
	}
	if follow.isOn && (*onlyList || *number != 0) {
		return env.Misused("-follow always takes the newest snapshot, and cannot be combined with -list or -snapshot")
	}
	if !follow.isOn && (follow.once || follow.metrics != "") {
		return env.Misused("-once and -metrics need -follow")
	}
	if *id != "" && (strings.Contains(*id, "/") || bucket.CheckName(*id) != nil) {
		return env.Misused("%q is not a valid cluster ID; use -list to see the IDs", *id)
	}
	// The bucket must not be inside the new data directory. Listing the snapshots needs no data
	// directory.
	data := os.DevNull
	if !*onlyList {
		data = given[0]
	}
	s.flags = append(s.flags, config.Override{Key: "data", Value: data, From: "DIR"})
	c, code := s.load(env)
	if c == nil {
		return code
	}
	effects.config = c
	if c.Tier.URL == "" {
		return env.Misused("tier.url is not set: pass the broker's settings with -config, or use -set tier.url=...")
	}
	if !*onlyList && !(follow.isOn && standby.IsStandby(given[0])) {
		if err := checkNew(given[0]); err != nil {
			return env.Failed(err)
		}
	}
	b, err := tiering.Open(c.Tier, slog.New(slog.NewTextHandler(env.Stderr, nil)))
	if err != nil {
		return env.Failed(err)
	}
	b = bucketretry.NewPatient(b, time.After)
	if follow.isOn {
		if err := follow.run(ctx, env, standby.Options{Bucket: b, Dir: given[0], Cluster: *id}, &effects); err != nil {
			return env.Failed(err)
		}
		return ExitOK
	}
	found, err := readSnapshots(ctx, b, *id, *number, *onlyList)
	switch {
	case err != nil:
	case len(found) == 0 && *id != "":
		err = fmt.Errorf("%s has no snapshot of the cluster id %s; use -list to see the available snapshots", c.Tier.URL, *id)
	case len(found) == 0:
		err = fmt.Errorf("%s has no snapshot; check that tier.url matches the lost broker's setting", c.Tier.URL)
	case *onlyList:
		err = printSnapshots(env.Stdout, found)
	default:
		var chosen *tier.Snapshot
		if chosen, err = chooseSnapshot(env.Stdout, found, *number); err == nil {
			err = keepingOwner(given[0], func() error { return restore(ctx, env, b, chosen, given[0], &effects) })
		}
	}
	if err != nil {
		return env.Failed(err)
	}
	return ExitOK
}

// snapshotsOffered is how many snapshots of each broker a restore reads, to suggest them after an
// error. A replicated bucket can hold every snapshot that was ever taken.
const snapshotsOffered = 10

// readSnapshots reads the manifests of all snapshots, or only of the newest ones and of the one
// with the given number.
func readSnapshots(ctx context.Context, b bucket.Bucket, id string, number uint64, wantsAll bool) (found []tier.Found, err error) {
	if wantsAll {
		return tier.FindSnapshots(ctx, b, id)
	}
	listed, err := tier.ListSnapshots(ctx, b, id, 0)
	seen := map[string]int{}
	for _, l := range listed {
		if seen[l.Cluster]++; seen[l.Cluster] <= snapshotsOffered || l.Number == number {
			s, err := l.Read(ctx, b)
			found = append(found, tier.Found{Cluster: l.Cluster, Number: l.Number, Snapshot: s, Err: err})
		}
	}
	return found, err
}

// checkNew rejects a directory that has any files except those of an unfinished restore.
func checkNew(dir string) error {
	if standby.IsStandby(dir) {
		return fmt.Errorf("%s is a standby's directory: update it with 'polylog tier restore -follow', or name a new directory", dir)
	}
	entries, _ := os.ReadDir(dir) // an unusable directory is reported by the first write
	entries = slices.DeleteFunc(entries, func(e os.DirEntry) bool { return e.Name() == "lost+found" || e.Name() == "lock" })
	// A node that has begun to copy another node's log leaves the same marker, but also has a
	// replicated log.
	_, err := os.Stat(cluster.OrderDir(dir))
	if unfinished, _ := logstore.Unfinished(nil, dir); len(entries) > 0 && (!unfinished || err == nil) {
		return fmt.Errorf("%s is not empty: move it away, or name a new directory", dir)
	}
	return nil
}

func printSnapshots(w io.Writer, all []tier.Found) error {
	rows := [][]any{{"CLUSTER ID", "SNAPSHOT", "TIME", "SIZE", "OF"}}
	for _, f := range all {
		if s := f.Snapshot; s != nil {
			rows = append(rows, []any{word(f.Cluster), f.Number, stamp(s.Time), inBytes(s.Bytes()), printable.Line(s.Home)})
		} else {
			rows = append(rows, []any{word(f.Cluster), f.Number, "-", "-", "unreadable: " + printable.Line(f.Err.Error())})
		}
	}
	return printRows(w, rows)
}

// chooseSnapshot returns the snapshot with the number, or the newest for 0. It never chooses
// between brokers, because a broker that was restarted on an empty disk has the newest snapshot but
// no data.
func chooseSnapshot(w io.Writer, all []tier.Found, number uint64) (*tier.Snapshot, error) {
	i := slices.IndexFunc(all, func(f tier.Found) bool { return number == 0 || f.Number == number })
	var err error
	switch {
	case all[0].Cluster != all[len(all)-1].Cluster:
		err = errors.New("the bucket has snapshots of several brokers: choose one with -cluster-id")
	case i < 0:
		err = fmt.Errorf("the bucket has no snapshot %d", number)
	case all[i].Err != nil:
		err = fmt.Errorf("snapshot %d cannot be read: try again, or choose another with -snapshot", all[i].Number)
	default:
		return all[i].Snapshot, nil
	}
	return nil, errors.Join(err, printSnapshots(w, all))
}

// explainRestore adds the next step to the error of a download.
func explainRestore(err error, dir string, bytes int64) error {
	switch {
	case errors.Is(err, vfs.ErrLocked):
		return err
	case errors.Is(err, context.Canceled):
		return fmt.Errorf("the restore was interrupted, and %s holds no log. Run the command again", dir)
	case vfs.IsNoSpace(err):
		return fmt.Errorf("%w; %s holds no log. Make room for %s, and run the command again", err, dir, inBytes(bytes))
	}
	return fmt.Errorf("%w; %s holds no log. Run the command again, or choose another snapshot with -list and -snapshot", err, dir)
}

// checkSuperseded warns if the snapshot was superseded. Its own errors are only warnings too,
// because a restore needs nothing but the snapshot.
func checkSuperseded(ctx context.Context, env Env, b bucket.Bucket, s *tier.Snapshot) bool {
	is, err := tier.IsSuperseded(ctx, b, s)
	if err != nil {
		fmt.Fprintf(env.Stderr, "warning: cannot check whether another broker has adopted the bucket since this snapshot: %s. "+
			"If one has, adopting it again discards that broker's data.\n", printable.Line(err.Error()))
	}
	return is
}

func restore(ctx context.Context, env Env, b bucket.Bucket, s *tier.Snapshot, dir string, effects *restoreEffects) error {
	isSuperseded := checkSuperseded(ctx, env, b, s)
	p := env.progress("downloading the snapshot")
	err := tier.Restore(ctx, b, s, dir, p.show)
	p.end()
	if err != nil {
		return explainRestore(err, dir, s.Bytes())
	}
	if err := effects.mark(dir, s.Time); err != nil {
		return fmt.Errorf("%w; delete %s, and run the command again", err, dir)
	}
	switch report, err := (&logCheck{env: env, dir: dir}).check(ctx); {
	case err != nil:
		return fmt.Errorf("%w; delete %s, and run the command again", err, dir)
	case !report.OK():
		next := "repair it with 'polylog check -repair'"
		if s.Clustered {
			next += " and run 'polylog cluster recover -apply' on it"
		}
		return fmt.Errorf("the log in %s was damaged before its snapshot was taken: %s, or choose another snapshot with -snapshot. "+
			"If another broker may still run its links, start it without remotes", dir, next)
	}
	remoteErr := tier.CheckRestored(ctx, b, s, dir)
	if err := standby.RequireAdoption(ctx, logstore.Options{Dir: dir}); err != nil {
		return fmt.Errorf("%w; delete %s, and run the command again", err, dir)
	}
	fmt.Fprintf(env.Stdout, "%s has the broker as it was at %s, and is verified.\n%s\n", dir, stamp(s.Time), stepAfterRestore(s, isSuperseded))
	effects.print(ctx, env.Stdout, dir, s.Time)
	if errtype.Is[*tier.IncompleteError](remoteErr) {
		fmt.Fprintf(env.Stderr, "warning: %v. Consumers will block at the missing records. Run 'polylog tier "+
			"check' to list them; 'polylog tier adopt' will need -force.\n", remoteErr)
	} else if remoteErr != nil {
		fmt.Fprintf(env.Stderr, "warning: cannot verify that the bucket has all remote records: %v\n", remoteErr)
	}
	return nil
}

func stepAfterRestore(s *tier.Snapshot, isSuperseded bool) string {
	start := "start the broker on it"
	if s.Clustered {
		start = startRestoredCluster
	}
	next := start + ", and run 'polylog tier adopt'."
	if !isSuperseded {
		return "Next: " + next
	}
	return "WARNING: a broker has adopted the bucket since this snapshot. To rescue messages, start a single node on the\n" +
		"directory with other ports, and do not adopt the bucket. Its remote links stay disconnected.\n" +
		"Only to replace that broker and discard its data: " + next
}
