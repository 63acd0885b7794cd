package cli

import (
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"time"

	"github.com/polylog-broker/polylog/gateway/tiering"
	"github.com/polylog-broker/polylog/internal/printable"
)

// cancelLimit is how long an interrupted command tries to cancel its job on the node.
const cancelLimit = 10 * time.Second

func tierCommand() Command {
	return Command{
		Name: "tier", Summary: "manage tiered storage, and restore from the bucket",
		Usage: "polylog tier COMMAND [flags] [ARGUMENTS]\n\n" + needsTag + "administrator, or monitoring for status.\nrestore runs offline and needs no user credentials.",
		Run: func(ctx context.Context, env Env, args []string) int {
			var table []Command
			for _, c := range tierCalls() {
				table = append(table, c.command())
			}
			return Dispatch(ctx, env, append(table, tierRestoreCommand()), args)
		},
	}
}

func tierCalls() []apiCall {
	return []apiCall{
		{
			name: "tier status", summary: "show the bucket's owner, size and upload backlog", define: tierStatus,
			about: "Shows bucket ownership, stored data, the upload backlog and the age of the latest snapshot. Also tests\n" +
				"list, write, read and delete requests. Exits with status 1 if a test or an upload fails, or if\n" +
				"objects are missing.",
		},
		{
			name: "tier check", summary: "download and verify every object", define: tierJob(tiering.Check, "checking the bucket", printChecked),
			about: "The node downloads the latest snapshot and every object and pack with live records, and verifies their\n" +
				"checksums. Nothing is modified. Exits with status 1 if an object is missing or damaged.",
		},
		{
			name: "tier give-up", arguments: "OBJECT", dashedPaths: true, summary: "delete the records of a lost object", define: tierGiveUp,
			about: "Deletes and lists the records of an object reported by 'polylog tier check', so that consumers can continue.\n" +
				"Fails if the object is readable. Restoring the object later does not recover the records.\n" +
				"For a pack, only the unreadable records are deleted. A folder, ID/packs/ROUND/, selects all its packs.",
		},
		{
			name: "tier snapshot", summary: "upload a snapshot now", define: tierJob(tiering.Snapshot, "uploading the snapshot", printSnapshot),
			about: "The node uploads a snapshot of its log with everything confirmed before the command started.\n" +
				"In a cluster, run this against the leader, which has already uploaded most of its files.",
		},
		{
			name: "tier cancel", summary: "cancel a running check or snapshot", about: "Cancels the 'tier check' or 'tier snapshot' that is running on the node.",
			define: withoutFlags(func(r *apiRequest) error {
				return r.change(http.MethodDelete, tierPath("job"), nil, "the job is no longer running on the node")
			}),
		},
		{
			name: "tier adopt", summary: "let a restored broker take over the bucket and the remote links", define: tierAdopt,
			about: "A restored, copied or relocated broker treats its bucket as read-only. A restored broker's remote links\n" +
				"wait, even without a bucket. This command ends both. Use it only if no other copy of the broker will\n" +
				"run again: the bucket's previous owner stops uploading, stops its remote links and reports not ready.\n" +
				"Its newer snapshots, and objects that only it needs, are deleted after tier.keep.",
		},
		{
			name: "tier retire", summary: "disconnect a cluster's clients and upload a final snapshot", define: tierRetire,
			about: "Prepares a cluster for a planned switchover. All nodes stop serving clients and running links, even after\n" +
				"a restart. The node then uploads a snapshot, which is fastest on the leader. 'polylog tier adopt' undoes this.",
		},
	}
}

func tierPath(parts ...string) string {
	return apiPath(append([]string{"polylog", "tier"}, parts...)...)
}

func tierAdopt(fs *flag.FlagSet) apiAction {
	replace := fs.Bool("replace", false, "adopt the bucket even if its owner may still be running, or after a completed switchover")
	force := fs.Bool("force", false, "like -replace, and adopt the bucket even if required objects are missing")
	return func(r *apiRequest) error {
		path := fmt.Sprintf("%s?force=%t", tierPath("adopt"), *force)
		if *replace { // a node that is not upgraded yet refuses the parameter
			path += "&replace=true"
		}
		answer, err := r.send(http.MethodPost, path, nil)
		if err != nil {
			return err
		}
		if adopted := new(tiering.Adopted); json.Unmarshal(answer, adopted) == nil && adopted.Warning != "" {
			fmt.Fprintln(r.Stderr, "warning:", printable.Line(adopted.Warning))
		}
		return printLine("this broker is the owner now")(r.Stdout, nil)
	}
}

func tierRetire(fs *flag.FlagSet) apiAction {
	snapshot := tierJob(tiering.Snapshot, "uploading the final snapshot", printSnapshot)(fs)
	return func(r *apiRequest) error {
		if _, err := r.send(http.MethodPost, tierPath("retire"), nil); err != nil {
			return err
		}
		if err := snapshot(r); err != nil {
			return fmt.Errorf("the cluster serves no clients, but its final snapshot failed: %w; repeat the command, or undo it with 'polylog tier adopt'", err)
		}
		return nil
	}
}

func tierGiveUp(fs *flag.FlagSet) apiAction {
	dryRun, asJSON := fs.Bool("dry-run", false, "list the records without deleting them"), fs.Bool("json", false, "print JSON")
	return func(r *apiRequest) error {
		answer, err := r.send(http.MethodPost, fmt.Sprintf("%s?object=%s&dry_run=%t", tierPath("give-up"), url.QueryEscape(r.arguments[0]), *dryRun), nil)
		if err != nil {
			return err
		}
		return r.printAnswer(*asJSON, answer, decoded(func(w io.Writer, g *tiering.GivenUp) error {
			verb := "deleted"
			if g.DryRun {
				verb = "would delete"
			}
			for _, p := range g.Parts {
				if _, err := fmt.Fprintf(w, "%s %s at %s\n", verb, counted(p.Count, "record"), describeRecords(&p.Records)); err != nil {
					return err
				}
			}
			return nil
		}))
	}
}

func describeRecords(at *tiering.Records) string {
	return fmt.Sprintf("offsets %d to %d of %q in vhost %q, partition %d", at.From, at.To-1, at.Topic, at.Vhost, at.Partition)
}

func tierStatus(fs *flag.FlagSet) apiAction {
	asJSON := fs.Bool("json", false, "print JSON")
	return func(r *apiRequest) error {
		answer, err := r.send(http.MethodGet, tierPath(), nil)
		if err != nil {
			return err
		}
		return r.printAnswer(*asJSON, answer, decoded(printTierStatus))
	}
}

// printAnswer prints a response as JSON or text. An error from print fails the command either way.
func (r *apiRequest) printAnswer(asJSON bool, answer []byte, print func(io.Writer, []byte) error) error {
	if !asJSON {
		return print(r.Stdout, answer)
	}
	_, err := r.Stdout.Write(answer)
	return errors.Join(err, print(io.Discard, answer))
}

func printTierStatus(w io.Writer, s *tiering.Status) error {
	owner := map[string]string{tiering.RoleOwner: "this broker", tiering.RoleCopy: "not this broker, which only reads"}[s.Role]
	if owner == "" {
		owner = "unknown"
	}
	waiting := "unknown: no leader answers"
	if s.WaitingBytes != nil {
		waiting = inBytes(*s.WaitingBytes)
	}
	dead := counted(s.DeadObjects, "object")
	if s.UnsweptObjects > 0 {
		dead += fmt.Sprintf(", %d not swept yet", s.UnsweptObjects)
	}
	err := printRows(w, [][]any{
		{"bucket", word(s.URL)},
		{"cluster id", word(s.ClusterID)},
		{"owner", owner},
		{"records", inBytes(s.Bytes) + " in " + counted(s.Objects, "object") + inPacks(s.PackedBytes)},
		{"waiting", waiting},
		{"to be deleted", dead},
		{"snapshot", describeSnapshot(s)},
	})
	if s.Versioned {
		fmt.Fprintln(w, "\nThe bucket keeps versions, so deleting frees no space until a lifecycle rule removes the noncurrent ones.")
	}
	switch {
	case s.Role == tiering.RoleCopy:
		fmt.Fprintf(w, "\n%s.\nIf no other copy of it runs or will run again: polylog tier adopt\n", printable.Line(s.Problem))
	case s.Problem != "":
		return errors.New(printable.Line(s.Problem))
	case s.UploadProblem != "":
		return fmt.Errorf("records stay local: %s", printable.Line(s.UploadProblem))
	case s.DirectProblem != "":
		return fmt.Errorf("direct topics are written through the log: %s", printable.Line(s.DirectProblem))
	}
	if s.RequestProblem != "" {
		return errors.New(printable.Line(s.RequestProblem))
	}
	if s.MissingObjects > 0 {
		return fmt.Errorf("the last sweep found %s missing from the bucket; run 'polylog tier check' to list the affected topics", counted(s.MissingObjects, "object"))
	}
	return err
}

// inPacks returns the phrase about packs that is appended to a count of objects.
func inPacks(bytes int64) string {
	if bytes == 0 {
		return ""
	}
	return ", " + inBytes(bytes) + " in packs"
}

func describeSnapshot(s *tiering.Status) string {
	switch {
	case s.Snapshot != nil:
		age := time.Duration(s.Snapshot.AgeMillis) * time.Millisecond
		return fmt.Sprintf("%v old, %s", age.Round(time.Second), inBytes(s.Snapshot.Bytes))
	case s.SnapshotIntervalMillis == 0:
		return "none: tier.snapshot_interval is 0"
	}
	return "none yet"
}

// tierJob returns the define function of a command that starts a job on the node, and polls it
// until it ends.
func tierJob(kind, doing string, print func(io.Writer, *tiering.Job) error) func(*flag.FlagSet) apiAction {
	return func(fs *flag.FlagSet) apiAction {
		asJSON := fs.Bool("json", false, "print JSON")
		return func(r *apiRequest) error {
			answer, err := r.runJob(kind, doing)
			if err != nil {
				return err
			}
			return r.printAnswer(*asJSON, answer, decoded(func(w io.Writer, job *tiering.Job) error {
				if job.Error == "" {
					return print(w, job)
				}
				failed := errors.New(printable.Line(job.Error))
				if job.Lost == 0 {
					return failed
				}
				return errors.Join(print(w, job), fmt.Errorf("the check has failed: %w", failed))
			}))
		}
	}
}

// runJob starts a job and returns the node's last response. If the command is interrupted, it
// cancels only the job that it has started.
func (r *apiRequest) runJob(kind, doing string) ([]byte, error) {
	// An interrupt does not cancel the first request, because only its response identifies the job.
	permanent, giveUp := context.WithCancel(context.WithoutCancel(r.ctx))
	defer giveUp()
	stop := context.AfterFunc(r.ctx, func() { time.AfterFunc(cancelLimit, giveUp) })
	defer stop()
	p := r.progress(doing)
	defer p.end()
	id := ""
	answer, err := r.node.ask(permanent, http.MethodPost, tierPath(kind))
	// This is long polling: the node delays each response briefly.
	for ; err == nil; answer, err = r.send(http.MethodGet, tierPath("job"), nil) {
		var job tiering.Job
		if err := json.Unmarshal(answer, &job); err != nil {
			return nil, err
		}
		if id != "" && job.ID != id {
			return nil, fmt.Errorf("node %s reports a different job; -http must name one node, and not a load balancer", word(job.Node))
		}
		if job.Done {
			return answer, nil
		}
		id = job.ID
		if job.TotalBytes > 0 {
			p.show(job.DoneBytes, job.TotalBytes)
		}
	}
	if r.ctx.Err() == nil {
		return nil, err
	}
	if id != "" {
		_, err = r.node.ask(permanent, http.MethodDelete, tierPath("job")+"?id="+url.QueryEscape(id))
	}
	return nil, errors.Join(errors.New("interrupted"), err)
}

func printSnapshot(w io.Writer, job *tiering.Job) error {
	_, err := fmt.Fprintf(w, "the bucket has a snapshot of %s, %s\n", stamp(time.UnixMilli(job.Snapshot.Time)), inBytes(job.Snapshot.Bytes))
	return err
}

func stamp(t time.Time) string { return t.UTC().Format(time.RFC3339) }

func printChecked(w io.Writer, job *tiering.Job) error {
	checked := fmt.Sprintf("%s with %s", counted(job.Objects, "object"), inBytes(job.Bytes)) + inPacks(job.PackedBytes)
	if job.Snapshot != nil {
		checked += ", and the snapshot of " + stamp(time.UnixMilli(job.Snapshot.Time))
	}
	if job.Lost == 0 {
		_, err := fmt.Fprintf(w, "the bucket is sound: %s\n", checked)
		return err
	}
	rows, inSnapshot, inRecords := [][]any{{"OBJECT", "STATE", "HOLDS"}}, false, false
	for _, f := range job.Findings {
		state, holds := "damaged", "a part of the snapshot"
		if f.Missing {
			state = "missing"
		}
		if f.Records != nil {
			holds = describeRecords(f.Records)
		}
		inSnapshot, inRecords = inSnapshot || f.Records == nil, inRecords || f.Records != nil
		rows = append(rows, []any{word(f.Object), state, holds})
	}
	err := printRows(w, rows)
	if inRecords {
		fmt.Fprintln(w, "\nReaders stop at these offsets until you put the objects back, or run 'polylog tier give-up OBJECT'.")
	}
	if inSnapshot {
		fmt.Fprintln(w, "\nRun 'polylog tier snapshot', which uploads those parts of the snapshot again.")
	}
	return errors.Join(err, fmt.Errorf("missing or damaged: %s; checked: %s", counted(job.Lost, "object"), checked))
}
