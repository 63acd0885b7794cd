package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"text/tabwriter"

	"github.com/polylog-broker/polylog/cluster"
	"github.com/polylog-broker/polylog/internal/errtype"
	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/restored"
	"github.com/polylog-broker/polylog/logstore/vfs"
)

func recoverCommand() Command {
	return Command{
		Name: "recover", Summary: "recover a cluster that has permanently lost its majority",
		Usage: `polylog cluster recover [-apply] [-accept-loss] [-mqtt-resubscribe=false] DIR...

Disaster recovery for a cluster that has permanently lost a majority of its disks. Each DIR is a
stopped node's data directory or a backup.

  1. Stop all nodes.
  2. Copy the remaining directories to one machine, and pass them all to this command. It shows
     their positions in the replicated log without changing anything.
  3. Repeat the command with -apply, on this machine only. It merges the other directories' entries
     into the most up-to-date one. Use that as the data directory of one node.
  4. Move the data directories of all other nodes aside.
  5. Start all nodes as before. The others copy the recovered log.

Given the directories of a majority, the command either preserves every confirmed message or fails.
With fewer, messages stored only on the missing disks are lost.`,
		Run: runRecover,
	}
}

func runRecover(ctx context.Context, env Env, args []string) int {
	fs := env.Flags()
	apply := fs.Bool("apply", false, "start a new replicated log from the most up-to-date directory")
	acceptLoss := fs.Bool("accept-loss", false, "apply even if some entries cannot be merged")
	var effects restoreEffects
	effects.addTo(fs)
	if code, ok := env.Parse(fs, args); !ok {
		return code
	}
	if fs.NArg() == 0 || slices.ContainsFunc(fs.Args(), func(a string) bool { return strings.HasPrefix(a, "-") }) {
		return env.Misused("expected at least one data directory, after any flags")
	}
	var all []*cluster.Survivor
	for _, dir := range fs.Args() {
		s, err := cluster.Examine(dir)
		if err != nil {
			return env.Failed(examineError(dir, err))
		}
		defer s.Close() // it only releases the lock
		all = append(all, s)
	}
	best, err := cluster.Combine(all)
	if err != nil {
		return env.Failed(err)
	}
	printSurvivors(env.Stdout, all, best)
	printMissing(env.Stdout, all, best)
	if !*apply {
		fmt.Fprintf(env.Stdout, "\nNothing was changed. Unless another directory is left, run:\n"+
			"  polylog cluster recover -apply %s\n", strings.Join(fs.Args(), " "))
		return ExitOK
	}
	if err := checkNothingLeftBehind(all, best); err != nil && !*acceptLoss {
		return env.Failed(err)
	}
	var aside string
	taken := restored.DataTime(best.Dir)
	err = keepingOwner(best.Dir, func() (err error) {
		if err = effects.mark(best.Dir, taken); err == nil {
			aside, err = best.Recover(ctx)
		}
		return err
	})
	if err != nil {
		return env.Failed(fmt.Errorf("%s: %w", best.Dir, err))
	}
	fmt.Fprintf(env.Stdout, "\nA new replicated log begins with %s. Entries taken in from its copy of the old one: %d.\n", best.Dir, best.Beyond)
	if aside != "" {
		fmt.Fprintf(env.Stdout, "That copy is now in %s; delete it when the cluster works.\n", aside)
	}
	fmt.Fprintln(env.Stdout, "Next: move the data directories of all other nodes away, and start all nodes.")
	fmt.Fprintln(env.Stdout, "Keep those directories until the cluster works: one that was not examined may hold newer data.")
	effects.print(ctx, env.Stdout, best.Dir, taken)
	return ExitOK
}

// checkNothingLeftBehind refuses to drop entries that may have been confirmed. A single directory
// is not expected to have all entries.
func checkNothingLeftBehind(all []*cluster.Survivor, best *cluster.Survivor) error {
	reachesFurther := func(s *cluster.Survivor) bool { return s.Position+s.Stranded > best.Position }
	if len(all) == 1 || !slices.ContainsFunc(all, reachesFurther) {
		return nil
	}
	return fmt.Errorf("nothing was changed: the entries after position %d cannot be applied, and may "+
		"hold confirmed messages. Add another node's directory or a recent backup to "+
		"the command, or discard those messages with -accept-loss", best.Position)
}

// examineError adds the next step to the reason why a directory cannot be used.
func examineError(dir string, err error) error {
	switch {
	case errors.Is(err, vfs.ErrLocked):
		return fmt.Errorf("%s is in use: stop all nodes first, and name each directory once", dir)
	case errors.Is(err, cluster.ErrNoOrder):
		return fmt.Errorf("there is nothing to recover in %s: %w", dir, err)
	case errtype.Is[*logstore.CorruptError](err):
		return fmt.Errorf("%s: %w; leave it out, or run 'polylog check -repair %[1]s' first", dir, err)
	}
	return fmt.Errorf("%s cannot be recovered: %w", dir, err)
}

func printSurvivors(out io.Writer, all []*cluster.Survivor, best *cluster.Survivor) {
	w := tabwriter.NewWriter(out, 0, 0, 2, ' ', 0)
	fmt.Fprintln(w, "DIRECTORY\tNODE\tORDER\tPOSITION\tNOT IN ITS LOG YET")
	for _, s := range all {
		fmt.Fprintf(w, "%s\t%s\t%s\t%d\t%d\n", s.Dir, orDash(s.Node), s.Order, s.Position, s.Beyond)
	}
	w.Flush() // a write error cannot be reported anywhere
	whose := ""
	if best.Node != "" {
		whose = ", of node " + best.Node
	}
	fmt.Fprintf(out, "\nThe furthest is %s%s.\n", best.Dir, whose)
}

// printMissing lists what a new replicated log may lack if it is created from best.
func printMissing(w io.Writer, all []*cluster.Survivor, best *cluster.Survivor) {
	fmt.Fprintf(w, "Whatever the cluster confirmed after position %d will be missing.\n", best.Position)
	unseen := slices.Clone(best.Members)
	for _, s := range all {
		unseen = slices.DeleteFunc(unseen, func(name string) bool { return name == s.Node })
		if end := s.Position + s.Stranded; end > best.Position {
			fmt.Fprintf(w, "The replicated log had reached position %d, but %s cannot apply its last entries.\n", end, s.Dir)
		}
		if s.LacksBody && s.Position+s.Stranded > best.Position {
			fmt.Fprintf(w, "%s lacks a large batch that another node may have.\n", s.Dir)
		}
		if s.Detached {
			fmt.Fprintf(w, "%s was served alone or repaired; no other directory has those changes.\n", s.Dir)
		}
	}
	if len(unseen) > 0 {
		fmt.Fprintf(w, "Not examined, and possibly further: %s.\n", strings.Join(unseen, ", "))
		fmt.Fprintln(w, "The directories of a majority of the replicas have every confirmed message. "+
			"With fewer, copy any other that is left here and name it too, even if its position is lower.")
	}
}
