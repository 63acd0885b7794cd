package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"

	"github.com/polylog-broker/polylog/cluster"
	"github.com/polylog-broker/polylog/gateway/config"
	"github.com/polylog-broker/polylog/gateway/tiering/standby"
	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/datadir"
	"github.com/polylog-broker/polylog/logstore/restored"
	"github.com/polylog-broker/polylog/logstore/vfs"
)

// startRestoredCluster is the instruction that is printed after a cluster's log was restored.
const startRestoredCluster = "if most nodes still have their disks, they hold newer data; to keep it, leave them as they are, " +
	"and empty this directory.\nTo go back to the backup, start all nodes, the others with empty data directories"

func restoreCommand() Command {
	return Command{
		Name: "restore", Summary: "restore a data directory from a backup",
		Usage: `polylog restore [flags] BACKUP

Copies BACKUP to the data directory, verifies the copy, and prepares it for startup. BACKUP is the
output of 'polylog backup' or a stopped node's data directory, and is not modified. Writes confirmed
after the backup are lost. If a cluster has lost only one node, do not restore: start that node with
an empty data directory.

  1. Stop all nodes, and move their data directories aside.
  2. Run the command on one node. Its data directory must be new or empty.
  3. Start all nodes. In a cluster, the others copy the restored log.

The data directory is configured as for serve. If the restore is interrupted, empty that directory
and run the command again.`,
		Run: runRestore,
	}
}

func runRestore(ctx context.Context, env Env, args []string) int {
	fs := env.Flags()
	var s settings
	s.addGeneralTo(fs)
	var effects restoreEffects
	effects.addTo(fs)
	fs.Func("data", "restore into `DIR`", func(dir string) error {
		s.flags = append(s.flags, config.Override{Key: "data", Value: dir, From: "-data"})
		return nil
	})
	given, code, ok := env.parseMixed(fs, args)
	if !ok {
		return code
	}
	if len(given) != 1 {
		return env.Misused("expected one backup, got %d; specify the data directory with -data", len(given))
	}
	c, code := s.load(env)
	if c == nil {
		return code
	}
	if err := checkNew(c.Data); err != nil {
		return env.Failed(err)
	}
	effects.config = c
	if err := keepingOwner(c.Data, func() error { return restoreBackup(ctx, env, given[0], c.Data, &effects) }); err != nil {
		return env.Failed(err)
	}
	if c.Tier.URL != "" {
		fmt.Fprintln(env.Stdout, "The broker only reads its bucket until you run 'polylog tier adopt'.")
	}
	return ExitOK
}

func restoreBackup(ctx context.Context, env Env, backup, dir string, effects *restoreEffects) error {
	taken := restored.DataTime(backup)
	// The lock keeps a broker from changing the backup while it is copied.
	source, err := cluster.LockForReading(backup)
	if errors.Is(err, vfs.ErrLocked) {
		return fmt.Errorf("%s is in use: stop its broker, or copy it with 'polylog backup'", backup)
	} else if err != nil {
		return err
	}
	defer source.Close() // it only releases the lock
	if unfinished, _ := logstore.Unfinished(nil, backup); unfinished {
		return fmt.Errorf("%s is an unfinished copy of a log, not a backup", backup)
	}
	err = logstore.RestoreCopy(dir, func() error {
		if err := copyDataDirectory(ctx, env, backup, dir); err != nil {
			return err
		}
		return effects.mark(dir, taken)
	})
	if err != nil {
		return fmt.Errorf("%w; empty %s, and run the command again", err, dir)
	}
	report, err := (&logCheck{env: env, dir: dir}).check(ctx)
	switch {
	case err != nil:
		return fmt.Errorf("%w; empty %s, and run the command again", err, dir)
	case !report.OK():
		return fmt.Errorf("the backup is damaged. Restore another one, or run 'polylog check -repair %[1]s', "+
			"and for a cluster then 'polylog cluster recover -apply %[1]s'", dir)
	}
	start := startRestoredCluster
	if err := standby.LeaveCluster(ctx, dir); errors.Is(err, cluster.ErrNoOrder) {
		start = "start the broker"
	} else if err != nil {
		return fmt.Errorf("%w; empty %s, and run the command again", err, dir)
	}
	fmt.Fprintf(env.Stdout, "%s has the backup, and is verified.\nNext: %s.\n", dir, start)
	if report.BucketRecords > 0 {
		fmt.Fprintln(env.Stdout, "WARNING: some records are only in the bucket, which may have deleted them since. After the start, run 'polylog tier check'.")
	}
	effects.print(ctx, env.Stdout, dir, taken)
	return nil
}

// copyDataDirectory copies a log and its node's replica durably. It skips the folders that a node
// has set aside.
func copyDataDirectory(ctx context.Context, env Env, from, to string) error {
	target, err := os.Stat(to)
	if err != nil {
		return err
	}
	source, folders, sizes, total := os.DirFS(from), []string{"."}, map[string]int64{}, int64(0)
	err = fs.WalkDir(source, ".", func(name string, e fs.DirEntry, err error) error {
		if err != nil || name == "." {
			return err
		}
		info, err := e.Info()
		switch {
		case err != nil:
			return err
		case e.IsDir() && (name == "lost+found" || strings.HasPrefix(name, datadir.AsidePrefix) || os.SameFile(info, target)):
			return fs.SkipDir
		case e.IsDir():
			folders = append(folders, name)
			return os.MkdirAll(filepath.Join(to, name), 0o700)
		case !info.Mode().IsRegular():
			return fmt.Errorf("%s is neither a file nor a directory", filepath.Join(from, name))
		case !logstore.HoldsNoData(name):
			sizes[name], total = info.Size(), total+info.Size()
		}
		return nil
	})
	p, done := env.progress("copying "+from), int64(0)
	defer p.end()
	for name, size := range sizes {
		if err = errors.Join(err, ctx.Err()); err == nil {
			err = copyFile(filepath.Join(from, name), filepath.Join(to, name))
			done += size
			p.show(done, total)
		}
	}
	for _, name := range folders {
		if err == nil {
			err = vfs.OS.SyncDir(filepath.Join(to, name))
		}
	}
	return err
}

// copyFile copies a file without following symbolic links, because root may run it on another
// user's files.
func copyFile(from, to string) error {
	source, err := os.OpenFile(from, os.O_RDONLY|syscall.O_NOFOLLOW, 0)
	if err != nil {
		return err
	}
	defer source.Close() // it was only read
	target, err := os.OpenFile(to, os.O_WRONLY|os.O_CREATE|os.O_TRUNC|syscall.O_NOFOLLOW, 0o600)
	if err != nil {
		return err
	}
	if _, err = io.Copy(target, source); err == nil {
		err = target.Sync()
	}
	return errors.Join(err, target.Close())
}
