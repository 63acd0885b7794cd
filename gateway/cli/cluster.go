package cli

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"os"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/polylog-broker/polylog/cluster"
	"github.com/polylog-broker/polylog/gateway/config"
	"github.com/polylog-broker/polylog/gateway/problem"
)

func clusterCommand() Command {
	return Command{
		Name:    "cluster",
		Summary: "manage the nodes of a cluster",
		Usage: `polylog cluster COMMAND [flags]

These commands connect to a running node over HTTP, with two exceptions: recover works on the data
directories of stopped nodes, and halt-rollout uses the Kubernetes API.`,
		Run: func(ctx context.Context, env Env, args []string) int {
			return Dispatch(ctx, env, clusterCommands(), args)
		},
	}
}

func clusterCommands() []Command {
	return []Command{
		{
			Name: "status", Summary: "show the nodes, the leader and replication progress",
			Usage: `polylog cluster status [flags]

Shows one node's view of the cluster, and how many more node failures the cluster can tolerate.
Exits with status 1 if the node is unreachable or does not accept writes.`,
			Run: runClusterStatus,
		},
		{
			Name: "add", Summary: "print the command to start a new node, and wait for it to join",
			Usage: `polylog cluster add [flags] NAME ADDR

Prints the command that starts a node called NAME with ADDR as its cluster.listen address, then waits up to
-wait for it to join. The new node contacts the existing nodes and copies the log from one of them.`,
			Run: runClusterAdd,
		},
		{
			Name: "remove", Summary: "remove a stopped or lost node from the cluster",
			Usage: `polylog cluster remove [flags] NAME

Permanently removes a node: it no longer votes, and the cluster stops retaining data for it. Stop the node
first. The remaining nodes must form a majority. Pass the cluster secret with -secret,
$POLYLOG_CLUSTER_SECRET or $POLYLOG_CLUSTER_SECRET_FILE. Only a token that is derived from it is sent.
A failed removal changes nothing, unless the error says that it may still take effect.`,
			Run: runClusterRemove,
		},
		recoverCommand(),
		haltRolloutCommand(),
	}
}

// askCluster calls a route that only cluster nodes have, and returns the whole response.
func (c *nodeClient) askCluster(ctx context.Context, method, path string) ([]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	body, err := c.ask(ctx, method, path)
	if refused, ok := errors.AsType[*statusError](err); ok && refused.status == http.StatusNotFound {
		return nil, fmt.Errorf("the node at %s is not in a cluster (its cluster.listen is empty)", c.address)
	}
	return body, err
}

func (c *nodeClient) status(ctx context.Context) (st cluster.Status, err error) {
	body, err := c.askCluster(ctx, http.MethodGet, "/cluster")
	if err != nil {
		return st, err
	}
	return st, json.Unmarshal(body, &st)
}

func runClusterStatus(ctx context.Context, env Env, args []string) int {
	fs := env.Flags()
	var c nodeClient
	c.addTo(fs)
	asJSON := fs.Bool("json", false, "print JSON")
	if code, ok := env.Parse(fs, args); !ok {
		return code
	}
	if fs.NArg() > 0 {
		return env.Misused("takes no arguments, got %q", fs.Arg(0))
	}
	st, err := c.status(ctx)
	if err != nil {
		return env.Failed(err)
	}
	if *asJSON {
		e := json.NewEncoder(env.Stdout)
		e.SetIndent("", "  ")
		err = e.Encode(st)
	} else {
		err = printStatus(env.Stdout, &st)
	}
	if err != nil {
		return env.Failed(err)
	}
	if st.Unavailable != "" {
		return ExitFailed
	}
	return ExitOK
}

func printStatus(out io.Writer, st *cluster.Status) error {
	fmt.Fprintf(out, "cluster %s, as node %s sees it\n", st.Cluster, st.Node) // the final flush reports errors
	if st.Unavailable != "" {
		fmt.Fprintf(out, "WRITES ARE REFUSED: %s\n", st.Unavailable)
		if st.Mismatch == "" { // otherwise the other nodes are not lost, and a warning has the remedy
			fmt.Fprintln(out, problem.Find("majority").Step)
		}
	}
	if t := st.Tolerates; len(t.Reasons) > 0 { // nodes of the first release do not report this
		fmt.Fprintf(out, "node failures it can bear now: %d\n  %s\n", t.Failures, strings.Join(t.Reasons, "\n  "))
	}
	for _, w := range st.Warnings {
		fmt.Fprintf(out, "WARNING: %s\n", w)
	}
	printFullestDisk(out, st.Members)
	o := &st.Order
	// The line keeps its released label, because scripts look for it.
	if o.Error != "" {
		fmt.Fprintf(out, "order: not known now (%s)\n\n", o.Error)
	} else {
		leader := "first copy on " + o.Leader
		if o.Leader == "" {
			leader = "no leader"
		}
		fmt.Fprintf(out, "order: entries %d to %d, %.1f MiB, %d copies, %s\n", o.First, o.Last, float64(o.Bytes)/(1<<20), o.Copies, leader)
		if len(o.Holders) > 0 {
			fmt.Fprintf(out, "copies are on: %s\n", strings.Join(o.Holders, ", "))
		}
		if o.BodyBytes > 0 {
			fmt.Fprintf(out, "bodies beside it on this node: %.1f MiB\n", float64(o.BodyBytes)/(1<<20))
		}
		if len(o.Behind) > 0 {
			fmt.Fprintf(out, "copies that are behind: %s\n", strings.Join(o.Behind, ", "))
		}
		fmt.Fprintln(out)
	}
	w := tabwriter.NewWriter(out, 0, 0, 2, ' ', 0)
	fmt.Fprintln(w, "NODE\tID\tSTATE\tEPOCH\tHEARD\tLAG\tAMQP\tKAFKA\tHTTP\tVERSION")
	for _, m := range st.Members {
		state := "live"
		switch {
		case m.Left && !m.Live:
			state = "stopped"
		case !m.Live:
			state = "gone"
		case st.Unavailable != "" && !m.IsHeard():
			state = "silent" // without a majority, no node can expire the member
		case m.Phase != "":
			state = m.Phase
		case m.Name == st.Leader:
			state = "leads"
		}
		heard := "now"
		if m.SilentMillis >= 1000 {
			heard = fmt.Sprintf("%ds ago", m.SilentMillis/1000)
		}
		fmt.Fprintf(w, "%s\t%d\t%s\t%d\t%s\t%d\t%s\t%s\t%s\t%s\n", m.Name, m.ID, state, m.Epoch, heard, m.Lag, orDash(m.Serves["amqp"]), orDash(m.Serves["kafka"]), orDash(m.Serves["http"]), orDash(m.Version))
	}
	return w.Flush()
}

// printFullestDisk names the live node that is nearest to its disk alarm.
func printFullestDisk(out io.Writer, members []cluster.MemberStatus) {
	var fullest *cluster.MemberStatus
	for i, m := range members {
		if m.Live && m.Disk.Min > 0 && (fullest == nil || m.Disk.Free-m.Disk.Min < fullest.Disk.Free-fullest.Disk.Min) {
			fullest = &members[i]
		}
	}
	if fullest != nil {
		// the flush in printStatus reports errors
		fmt.Fprintf(out, "fullest disk: %s, with %d MiB free; publishers are blocked below %d MiB\n",
			fullest.Name, fullest.Disk.Free>>20, fullest.Disk.Min>>20)
	}
}

func orDash(s string) string {
	if s == "" {
		return "-"
	}
	return s
}

func runClusterAdd(ctx context.Context, env Env, args []string) int {
	fs := env.Flags()
	var c nodeClient
	c.addTo(fs)
	wait := fs.Duration("wait", 10*time.Minute, "how long to wait for the node to join; 0 does not wait")
	given, code, ok := env.parseMixed(fs, args)
	if !ok {
		return code
	}
	if len(given) != 2 {
		return env.Misused("takes the node's NAME and its ADDR")
	}
	name, addr := given[0], given[1]
	if err := cluster.CheckName(name); err != nil {
		return env.Misused("%s", err)
	}
	st, err := c.status(ctx)
	if err != nil {
		return env.Failed(err)
	}
	var seeds []string
	for _, m := range st.Members {
		if m.Name == name {
			return env.Failed(fmt.Errorf("there is a node '%s' in the cluster already", name))
		}
		if a := m.Serves["cluster"]; a != "" && m.Live {
			seeds = append(seeds, a)
		}
	}
	// a write error cannot be reported anywhere
	fmt.Fprintf(env.Stdout, "start the node, with the cluster's secret in the environment:\n\n  POLYLOG_CLUSTER_SECRET=... polylog serve --node %s --cluster %s --seeds %s --set cluster.name=%s --data DIR\n\n",
		name, addr, strings.Join(append(seeds, addr), ","), st.Cluster)
	if *wait == 0 {
		return ExitOK
	}
	fmt.Fprintf(env.Stderr, "waiting until node %s is a member, at most %v\n", name, *wait) // a write error cannot be reported anywhere
	ctx, cancel := context.WithTimeout(ctx, *wait)
	defer cancel()
	for {
		if st, err := c.status(ctx); err == nil {
			for _, m := range st.Members {
				if m.Name == name && m.Live {
					fmt.Fprintf(env.Stdout, "node %s is a member\n", name) // a write error cannot be reported anywhere
					return ExitOK
				}
			}
		}
		select {
		case <-ctx.Done():
			if errors.Is(ctx.Err(), context.Canceled) {
				return env.Failed(fmt.Errorf("the wait for node '%s' was interrupted; it can still join", name))
			}
			return env.Failed(fmt.Errorf("node '%s' has not joined within %v", name, *wait))
		case <-time.After(time.Second):
		}
	}
}

// useRemovalToken replaces the cluster's secret with a token that is derived from it, so that the
// secret is not sent.
func (c *nodeClient) useRemovalToken(ctx context.Context) (err error) {
	secret := c.secret
	if file := os.Getenv(config.EnvPrefix + "CLUSTER_SECRET_FILE"); secret == "" && file != "" {
		if secret, err = config.ReadSecret(file); err != nil {
			return err
		}
	}
	if c.secret = ""; secret == "" {
		return nil
	}
	st, err := c.status(ctx)
	if err == nil {
		c.secret = cluster.RemovalToken(st.Cluster, secret)
	}
	return err
}

func runClusterRemove(ctx context.Context, env Env, args []string) int {
	fs := env.Flags()
	var c nodeClient
	c.addTo(fs)
	c.addSecretTo(fs, "cluster.secret")
	given, code, ok := env.parseMixed(fs, args)
	if !ok {
		return code
	}
	if len(given) != 1 {
		return env.Misused("takes the node's NAME")
	}
	if err := c.useRemovalToken(ctx); err != nil {
		return env.Failed(err)
	}
	if _, err := c.askCluster(ctx, http.MethodDelete, "/cluster/"+url.PathEscape(given[0])); err != nil {
		return env.Failed(err)
	}
	fmt.Fprintf(env.Stdout, "node %s is no longer a member\n", given[0]) // a write error cannot be reported anywhere
	return ExitOK
}
