package e2e

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/polylog-broker/polylog/e2e/harness"
	"github.com/polylog-broker/polylog/e2e/sim"
)

const (
	httpSecret    = "only-for-this-test"
	httpSecretEnv = "POLYLOG_HTTP_SECRET=" + httpSecret
)

var (
	manualStep    = regexp.MustCompile("(?m)^\\| ([a-z ]+) \\| `([^`]+)` \\|")
	shownPosition = regexp.MustCompile(`after position (\d+) will be missing`)
)

// operator runs the commands in the tables of docs/recovery.md. It replaces only paths and
// addresses, and stands in for systemd.
type operator struct {
	t                *testing.T
	nodes, survivors []*harness.Broker
	backup           string
	settings         string // a configuration file
	furthest         *harness.Broker
	position         int
}

func newOperator(t *testing.T, nodes ...*harness.Broker) *operator {
	return &operator{t: t, nodes: nodes, backup: filepath.Join(t.TempDir(), "backup")}
}

func (o *operator) follow(heading string) {
	o.t.Helper()
	page, err := os.ReadFile("../docs/recovery.md")
	must(o.t, err)
	_, section, _ := strings.Cut(string(page), "\n## "+heading+"\n")
	section, _, _ = strings.Cut(section, "\n## ")
	steps := manualStep.FindAllStringSubmatch(section, -1)
	if len(steps) == 0 {
		o.t.Fatalf("the manual has no steps under %q", heading)
	}
	for _, step := range steps {
		nodes := o.meant(step[1])
		for _, b := range nodes {
			o.run(b, step[2])
		}
		if step[2] == "systemctl start polylog" {
			for _, b := range nodes {
				must(o.t, b.AwaitReady())
			}
		}
	}
}

// meant returns the nodes on which the manual wants a command run.
func (o *operator) meant(words string) []*harness.Broker {
	nodes := map[string][]*harness.Broker{
		"every node": o.nodes, "one node": o.nodes[len(o.nodes)-1:], "each survivor": o.survivors, "the furthest": {o.furthest},
		"the others": slices.DeleteFunc(slices.Clone(o.nodes), func(b *harness.Broker) bool { return b == o.furthest }),
	}[words]
	if len(nodes) == 0 {
		o.t.Fatalf("no node is %q", words)
	}
	return nodes
}

func (o *operator) run(b *harness.Broker, command string) {
	switch command {
	case "systemctl start polylog":
		must(o.t, b.Begin())
	case "systemctl stop polylog":
		if !b.Ended() {
			must(o.t, b.Stop())
		}
	default:
		out, status := o.execute(b, command)
		o.t.Logf("%s$ %s\n%s", b.Name, command, out)
		if status != 0 {
			o.t.Fatalf("the command ends with %d", status)
		}
		if shown := shownPosition.FindStringSubmatch(out); shown != nil {
			if position, _ := strconv.Atoi(shown[1]); position > o.position {
				o.furthest, o.position = b, position
			}
		}
	}
}

func (o *operator) execute(b *harness.Broker, command string) (out string, status int) {
	here := strings.NewReplacer("/var/lib/polylog", b.Dir, "/backup/polylog", o.backup, "/etc/polylog/polylog.yaml", o.settings, "127.0.0.1:15672", b.HTTP)
	args := strings.Fields(command)
	for i, arg := range args {
		if args[i] = here.Replace(arg); args[i] == arg && filepath.IsAbs(arg) {
			o.t.Fatalf("%q has a path outside the test", command)
		}
	}
	if here.Replace(command) == command {
		o.t.Fatalf("%q names neither the node's directory nor its address", command)
	}
	if args[0] == "polylog" {
		return runCommand(o.t, harness.Command{Args: args[1:], Env: []string{httpSecretEnv}})
	}
	if args[0] == "install" { // the brokers have the test's user
		must(o.t, os.Mkdir(b.Dir, 0o700))
		return "", 0
	}
	must(o.t, runFileCommand(args...))
	return "", 0
}

// runFileCommand runs mv or cp -R. A simulation cannot start these programs, and does their work.
func runFileCommand(args ...string) error {
	switch {
	case !sim.Running():
		if out, err := exec.Command(args[0], args[1:]...).CombinedOutput(); err != nil {
			return fmt.Errorf("%q: %w: %s", args, err, out)
		}
		return nil
	case len(args) == 3 && args[0] == "mv":
		return os.Rename(args[1], args[2])
	case len(args) == 4 && args[0] == "cp" && args[1] == "-R":
		return os.CopyFS(args[3], os.DirFS(args[2]))
	}
	return fmt.Errorf("a simulation cannot run %q", args)
}

// fails runs a command that must end with status 1 and say something.
func (o *operator) fails(b *harness.Broker, command, says string) {
	o.t.Helper()
	if out, status := o.execute(b, command); status != 1 || !strings.Contains(out, says) {
		o.t.Errorf("%s ends with %d, and should say %q:\n%s", command, status, says, out)
	}
}

// publishAndHold fills the queue "kept", and leaves its first message unacknowledged.
func publishAndHold(t *testing.T, b *harness.Broker) []string {
	conn, bodies := dialAMQP(t, b), numbered("kept", 20)
	declare(t, openChannel(t, conn), "kept", nil)
	publishConfirmed(t, conn, "kept", bodies...)
	get(t, openChannel(t, conn), "kept")
	return bodies
}

// wantKept empties the queue "kept", which must have exactly these messages.
func wantKept(t *testing.T, b *harness.Broker, bodies []string) {
	t.Helper()
	ch := openChannel(t, dialAMQP(t, b))
	ds, err := ch.Consume("kept", "", true, false, false, false, nil)
	must(t, err)
	publishConfirmed(t, dialAMQP(t, b), "kept", "new")
	for missing := append(slices.Clone(bodies), "new"); len(missing) > 0; {
		body := string(next(t, ds).Body)
		i := slices.Index(missing, body)
		if i < 0 {
			t.Fatalf("%q was delivered, expected one of %q", body, missing)
		}
		missing = slices.Delete(missing, i, i+1)
	}
}

// registerSchema registers a schema that has this name, and returns its id.
func registerSchema(t *testing.T, b *harness.Broker, name string) int {
	t.Helper()
	text := `{"type":"fixed","name":"` + name + `","size":1}`
	answer := callAPI(t, b.HTTP, "POST schemas/subjects/"+name+"/versions", `{"schema":`+strconv.Quote(text)+`}`)
	var registered struct{ ID int }
	must(t, json.Unmarshal([]byte(answer), &registered))
	return registered.ID
}

// wantFreshSchemaID checks that a new schema does not get an id up to the one that a restore has
// lost.
func wantFreshSchemaID(t *testing.T, b *harness.Broker, lost int) (id int) {
	t.Helper()
	if id = registerSchema(t, b, "fresh"); id <= lost {
		t.Errorf("a new schema has the id %d, and clients remember the id %d", id, lost)
	}
	return id
}

func TestManualRestoresASingleNode(t *testing.T) {
	t.Parallel()
	b := harness.Start(t, harness.Options{Alone: true, Env: []string{httpSecretEnv}})
	bodies := publishAndHold(t, b)
	o := newOperator(t, b)
	o.fails(b, "polylog backup -http 127.0.0.1:15672 -secret wrong /backup/polylog", "http.secret is needed")
	o.fails(harness.Start(t, harness.Options{Alone: true}), "polylog backup -http 127.0.0.1:15672 /backup/polylog", "backups are off")
	o.fails(b, "polylog cluster recover /backup/polylog", "there is no directory")
	o.follow("Make a backup")
	o.fails(b, "polylog backup -http 127.0.0.1:15672 /backup/polylog", "is not empty")
	o.fails(b, "polylog cluster recover /backup/polylog", "follows no replicated log")
	o.fails(b, "polylog cluster recover /var/lib/polylog", "stop all nodes first")
	publishConfirmed(t, dialAMQP(t, b), "kept", "after the backup")
	lost := registerSchema(t, b, "lost")
	o.fails(b, "polylog restore -data /var/lib/polylog /backup/polylog", "is not empty")
	o.fails(b, "polylog restore -data /backup/polylog.new /var/lib/polylog", "is in use")
	o.follow("Restore a single node")
	wantKept(t, b, bodies)
	fresh := wantFreshSchemaID(t, b, lost)
	must(t, errors.Join(b.Stop(), b.Begin(), b.AwaitReady()))
	if id := registerSchema(t, b, "following"); id != fresh+1 {
		t.Errorf("after an ordinary restart the id %d follows %d", id, fresh)
	}
}

func TestAPlainCopyGivesOutNoSchemaIDAgain(t *testing.T) {
	t.Parallel()
	b := harness.Start(t, harness.Options{Alone: true})
	copied := b.Dir + ".copy"
	t.Cleanup(func() { os.RemoveAll(copied) })
	must(t, errors.Join(b.Stop(), os.CopyFS(copied, os.DirFS(b.Dir)), b.Begin(), b.AwaitReady()))
	if id := registerSchema(t, b, "lost"); id != 1 {
		t.Errorf("after an ordinary restart the first id is %d", id)
	}
	must(t, errors.Join(b.Stop(), os.RemoveAll(b.Dir), os.CopyFS(b.Dir, os.DirFS(copied)), b.Begin(), b.AwaitReady()))
	wantFreshSchemaID(t, b, 1)
}

func TestBrokerDoesNotStartEmptyAboveABackup(t *testing.T) {
	t.Parallel()
	b := harness.Start(t, harness.Options{Alone: true, Env: []string{httpSecretEnv}})
	o := newOperator(t, b)
	o.follow("Make a backup")
	must(t, errors.Join(b.Stop(), os.RemoveAll(b.Dir), os.Mkdir(b.Dir, 0o700), os.Rename(o.backup, filepath.Join(b.Dir, "polylog"))))
	wantRefusal(t, b, filepath.Join(b.Dir, "polylog")+" holds a backup")
}

// listFiles describes all that is in a directory.
func listFiles(t *testing.T, dir string) (all []string) {
	must(t, filepath.Walk(dir, func(name string, info os.FileInfo, err error) error {
		if err == nil {
			all = append(all, fmt.Sprint(name, " ", info.Size(), " ", info.ModTime().UnixNano()))
		}
		return err
	}))
	return all
}

// The whole directory of a killed node has entries that only its replica holds.
func TestLookingChangesNothingAndAKilledNodesDirectoryIsABackup(t *testing.T) {
	t.Parallel()
	sim.Test(t)
	c := harness.StartCluster(t, harness.ClusterOptions{})
	b := c.Nodes[2]
	bodies := publishAndHold(t, b)
	for _, n := range c.Nodes {
		must(t, n.Kill())
	}
	o, before := newOperator(t, c.Nodes...), listFiles(t, b.Dir)
	o.run(b, "polylog cluster recover /var/lib/polylog")
	o.run(b, "polylog check /var/lib/polylog")
	if after := listFiles(t, b.Dir); !slices.Equal(before, after) {
		t.Errorf("the files were\n%s\nand are\n%s", strings.Join(before, "\n"), strings.Join(after, "\n"))
	}
	must(t, errors.Join(os.Rename(b.Dir, o.backup), os.Mkdir(b.Dir, 0o700)))
	o.follow("Restore a cluster")
	wantKept(t, c.Nodes[0], bodies)
}

func TestManualRecoversFromTwoLostDisks(t *testing.T) {
	t.Parallel()
	sim.Test(t)
	c := harness.StartCluster(t, harness.ClusterOptions{})
	bodies := publishAndHold(t, c.Nodes[1])
	for _, b := range c.Nodes {
		must(t, b.Kill())
		if b != c.Nodes[1] {
			must(t, errors.Join(os.RemoveAll(b.Dir), os.Mkdir(b.Dir, 0o700)))
		}
	}
	o := newOperator(t, c.Nodes...)
	o.survivors = c.Nodes[1:2]
	o.follow("Recover from a lost majority")
	wantKept(t, c.Nodes[0], bodies)
	wantFreshSchemaID(t, c.Nodes[1], 1) // the lost disks might have had a first schema
	must(t, c.AwaitEqual(patience))
}

// All logs are left, and one is far behind. Afterwards a directory from before is put back.
func TestManualRecoversFromLostVoters(t *testing.T) {
	t.Parallel()
	sim.OrSoak(t)
	c := harness.StartCluster(t, harness.ClusterOptions{})
	load, behind := startLoad(t, c, "orders"), c.Nodes[0]
	must(t, behind.Stop())
	load.awaitMore(t, 200)
	for _, b := range c.Nodes[1:] {
		must(t, errors.Join(b.Kill(), os.RemoveAll(filepath.Join(b.Dir, "order"))))
	}
	o := newOperator(t, c.Nodes...)
	o.survivors = c.Nodes
	o.follow("Recover from a lost majority")
	must(t, behind.Stop())
	exchangeDirs(t, behind.Dir, behind.Dir+".old")
	wantRefusal(t, behind, "an empty")
	exchangeDirs(t, behind.Dir, behind.Dir+".old")
	wantWhole(t, c, load)
}

// The operator has first tried what mends one lost disk, and started both nodes with empty ones.
func TestManualRecoversAfterEmptyNodesWereStarted(t *testing.T) {
	t.Parallel()
	sim.OrSoak(t)
	c := harness.StartCluster(t, harness.ClusterOptions{})
	bodies := publishAndHold(t, c.Nodes[0])
	for _, b := range c.Nodes[1:] {
		must(t, errors.Join(b.Kill(), os.RemoveAll(b.Dir)))
	}
	must(t, errors.Join(c.Nodes[1].Begin(), c.Nodes[2].Begin()))
	await(t, "the advice", func() error {
		if log := c.Nodes[1].Log(); !regexp.MustCompile(`(?s)"ready".*polylog cluster recover`).MatchString(log) {
			return errors.New(log)
		}
		return nil
	})
	must(t, errors.Join(c.Nodes[1].Kill(), c.Nodes[2].Kill())) // they wait, or are ending with status 1
	o := newOperator(t, c.Nodes...)
	o.survivors = c.Nodes[:1]
	o.follow("Recover from a lost majority")
	wantKept(t, c.Nodes[2], bodies)
}

func TestManualRestoresACluster(t *testing.T) {
	t.Parallel()
	sim.OrSoak(t)
	c := harness.StartCluster(t, harness.ClusterOptions{Env: []string{httpSecretEnv}})
	load := startLoad(t, c, "orders")
	bodies := publishAndHold(t, c.Nodes[0])
	o := newOperator(t, c.Nodes...)
	o.follow("Make a backup")
	load.stop()
	publishConfirmed(t, dialAMQP(t, c.Nodes[0]), "kept", "after the backup")
	o.follow("Restore a cluster")
	wantKept(t, c.Nodes[1], bodies)
	must(t, c.AwaitEqual(patience))
}
