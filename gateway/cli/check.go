package cli

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"

	"github.com/polylog-broker/polylog/cluster"
	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/vfs"
	"github.com/polylog-broker/polylog/logstore/vfs/dryfs"
)

func checkCommand() Command {
	return Command{
		Name:    "check",
		Summary: "verify or repair a data directory",
		Usage: `polylog check [flags] DIR

Verifies the entire log in DIR: checksums, records, the order of entries and files, indexes, checkpoints,
and that each live message is stored exactly once. Prints a summary and any corruption in each file,
without changing anything. Stop the broker first.

Exits with status 0 if the log is intact, 1 if it is corrupt or cannot be checked, and 2 for a usage error.
An incomplete last write after a crash is not corruption, because it was never confirmed.

-repair discards corrupt data, keeps the rest, and lists the queues and topics that lost messages.
This cannot be undone, so copy the directory first if there is enough space.`,
		Run: runCheck,
	}
}

func runCheck(ctx context.Context, env Env, args []string) int {
	fs := env.Flags()
	repair := fs.Bool("repair", false, "discard corrupt data and report what was lost")
	asJSON := fs.Bool("json", false, "print the result as JSON")
	data := fs.String("data", "", "the data `DIR`, instead of the argument")
	given, code, ok := env.parseMixed(fs, args)
	if !ok {
		return code
	}
	if *data != "" {
		given = append(given, *data)
	}
	if len(given) != 1 {
		return env.Misused("expected one directory, got %d", len(given))
	}
	c := &logCheck{env: env, dir: given[0], asJSON: *asJSON}
	err := c.run(ctx, *repair)
	if *asJSON && c.found != nil {
		err = errors.Join(err, c.writeJSON())
	}
	switch {
	case err != nil:
		return env.Failed(err)
	case c.after != nil && c.after.OK() || c.found.OK():
		return ExitOK
	}
	return ExitFailed
}

type logCheck struct {
	env    Env
	dir    string
	asJSON bool // print JSON at the end, instead of text while checking
	found  *logstore.Report
	// the result of the repair, or nil if there was none
	repaired *logstore.Recovery
	names    shardNames
	after    *logstore.Report
}

// run checks the log. If a repair is requested and needed, it repairs the log and checks again.
func (c *logCheck) run(ctx context.Context, repair bool) (err error) {
	if c.found, err = c.check(ctx); err != nil {
		return err
	}
	if err := c.print(func(w io.Writer) { writeFound(w, c.dir, c.found, repair) }); err != nil {
		return err
	}
	if c.found.OK() || !repair {
		return nil
	}
	return keepingOwner(c.dir, func() error { return c.repair(ctx) })
}

func (c *logCheck) repair(ctx context.Context) error {
	// The low rate keeps the cleaner from starting, so that the second check sees the log exactly as
	// the repair left it.
	s, err := logstore.Open(logstore.Options{Dir: c.dir, Repair: true, Offline: true, CleanRate: 1})
	if err != nil {
		return repairError(err)
	}
	recovery := s.Recovery
	c.repaired, c.names = &recovery, nameShards(s)
	_, err = cluster.Detach(context.WithoutCancel(ctx), s, c.dir) // the repaired log lacks data that other nodes have
	err = errors.Join(err, c.print(func(w io.Writer) { writeRepair(w, &recovery, c.names) }))
	if closeErr := s.Close(); closeErr != nil {
		return errors.Join(err, fmt.Errorf("closing the log after the repair: %w", closeErr))
	}
	if err != nil {
		return err
	}
	if c.after, err = c.check(ctx); err != nil {
		return err
	}
	return c.print(func(w io.Writer) { writeAfter(w, c.dir, c.after) })
}

func repairError(err error) error {
	if vfs.IsNoSpace(err) {
		return fmt.Errorf("repairing: %w; a repair needs disk space for a copy of the damaged file, so "+
			"free some, or repair a copy of the directory on a larger disk", err)
	}
	return fmt.Errorf("repairing: %w", err)
}

// print writes a part of the result as text.
func (c *logCheck) print(write func(w io.Writer)) error {
	if c.asJSON {
		return nil
	}
	w := bufio.NewWriter(c.env.Stdout)
	write(w)
	return w.Flush()
}

func (c *logCheck) check(ctx context.Context) (*logstore.Report, error) {
	p := c.env.progress("checking " + c.dir)
	defer p.end()
	return logstore.Check(ctx, dryfs.New(), c.dir, p.show)
}

// writeJSON prints the report. After a repair, it prints both reports and the repair's changes.
func (c *logCheck) writeJSON() error {
	e := json.NewEncoder(c.env.Stdout)
	e.SetIndent("", "  ")
	if c.repaired == nil {
		return e.Encode(c.found)
	}
	type dropped struct {
		File string `json:"file"`
		From int64  `json:"from"`
		To   int64  `json:"to"`
		What string `json:"what"`
	}
	type lost struct {
		Shard logstore.Shard `json:"shard"`
		From  int64          `json:"from"`
		To    int64          `json:"to"`
		Name  string         `json:"name,omitempty"`
	}
	out := struct {
		Found          *logstore.Report `json:"found"`
		Dropped        []dropped        `json:"dropped"`
		Lost           []lost           `json:"lost"`
		RebuiltIndexes []string         `json:"rebuilt_indexes"`
		BadCheckpoints []string         `json:"bad_checkpoints"`
		After          *logstore.Report `json:"after"`
	}{
		Found: c.found, After: c.after, Dropped: []dropped{}, Lost: []lost{},
		RebuiltIndexes: append([]string{}, c.repaired.RebuiltIndexes...), BadCheckpoints: append([]string{}, c.repaired.BadCheckpoints...),
	}
	for _, d := range c.repaired.Damage {
		out.Dropped = append(out.Dropped, dropped(d))
	}
	for _, l := range c.repaired.Lost {
		out.Lost = append(out.Lost, lost{l.Shard, l.From, l.To, c.names[l.Shard]})
	}
	return e.Encode(out)
}
