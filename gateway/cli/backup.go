package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"time"

	"github.com/polylog-broker/polylog/gateway/server"
	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/restored"
)

func backupCommand() Command {
	return Command{
		Name:    "backup",
		Summary: "back up a running broker to a directory",
		Usage: `polylog backup [flags] DIR

Writes a consistent copy of a running broker's log to the new directory DIR, and verifies it. The
backup contains everything confirmed before the command started. A backup of one node covers the
whole cluster. Use 'polylog restore' to restore it.

Exits with status 1 if the backup fails, or if it may be stale because the node had no majority.

` + needsSecret + "\nA user needs the tag administrator.",
		Run: runBackup,
	}
}

func runBackup(ctx context.Context, env Env, args []string) int {
	fs := env.Flags()
	var node nodeClient
	node.addTo(fs)
	node.login.addTo(fs)
	node.addSecretTo(fs, "http.secret")
	given, code, ok := env.parseMixed(fs, args)
	if !ok {
		return code
	}
	if len(given) != 1 {
		return env.Misused("expected one directory, got %d", len(given))
	}
	dir := given[0]
	entries, _ := os.ReadDir(dir) // an unusable directory is reported by the first write
	if unfinished, _ := logstore.Unfinished(nil, dir); len(entries) > 0 && !unfinished {
		return env.Failed(fmt.Errorf("%s is not empty: specify a new directory", dir))
	}
	if err := node.logIn(env); err != nil {
		return env.Failed(err)
	}
	stale, err := fetchBackup(ctx, &node, dir)
	if err == nil {
		// A single node is restored by a plain copy of the directory.
		err = errors.Join(restored.Mark(dir), restored.Date(dir, time.Now()))
	}
	if err != nil {
		return env.Failed(err)
	}
	report, err := (&logCheck{env: env, dir: dir}).check(ctx)
	switch {
	case err != nil:
		return env.Failed(err)
	case !report.OK():
		return env.Failed(fmt.Errorf("the backup is damaged, and the broker's log may be too; run 'polylog check %s' for details", dir))
	case stale != "":
		return env.Failed(fmt.Errorf("the backup in %s is usable, but may lack confirmed messages (%s): back up another node", dir, stale))
	}
	fmt.Fprintf(env.Stdout, "the backup in %s is complete and verified\n", dir)
	if report.BucketRecords > 0 {
		fmt.Fprintln(env.Stdout, "Some of its records are only in the bucket, which keeps them for at least tier.keep.")
	}
	return ExitOK
}

// fetchBackup downloads a backup from the broker into dir. stale explains why the broker may have
// been behind its cluster.
func fetchBackup(ctx context.Context, node *nodeClient, dir string) (stale string, err error) {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	silence := time.AfterFunc(server.BackupStall, func() { cancel(errors.New("the broker stopped sending the backup")) })
	defer silence.Stop()
	res, err := node.open(ctx, http.MethodGet, "/backup")
	if err != nil {
		return "", err
	}
	defer res.Body.Close() // the body was already read
	if err := logstore.RestoreArchive(nil, dir, watchedReader{res.Body, silence}); err != nil {
		if errors.Is(err, io.ErrUnexpectedEOF) {
			err = fmt.Errorf("%w (the broker aborts a backup when it shuts down or its disk is nearly full; see its log)", err)
		}
		return "", fmt.Errorf("%w; %s holds no backup, run the command again", err, dir)
	}
	return res.Header.Get(server.StaleHeader), nil
}

// watchedReader restarts a timer with each read.
type watchedReader struct {
	from    io.Reader
	silence *time.Timer
}

func (r watchedReader) Read(p []byte) (int, error) {
	r.silence.Reset(server.BackupStall)
	return r.from.Read(p)
}
