package admin

import (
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
	"github.com/polylog-broker/polylog/e2e/internal/client"
	"github.com/polylog-broker/polylog/e2e/sim"
)

var (
	manualStep    = regexp.MustCompile("(?m)^\\| ([a-z ]+) \\| `([^`]+)` \\|")
	shownPosition = regexp.MustCompile(`after position (\d+) will be missing`)
)

// Operator runs the commands in the tables of docs/operate/recovery.md. It replaces only paths and
// addresses, and stands in for systemd.
type Operator struct {
	t                *testing.T
	nodes, Survivors []*harness.Broker
	Backup           string
	settings         string // a configuration file
	furthest         *harness.Broker
	position         int
}

// NewOperator returns an operator of these nodes, who has no backup yet.
func NewOperator(t *testing.T, nodes ...*harness.Broker) *Operator {
	return &Operator{t: t, nodes: nodes, Backup: filepath.Join(t.TempDir(), "backup")}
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

// Follow runs the steps that stand under a heading of the page.
func (o *Operator) Follow(heading string) {
	o.t.Helper()
	page, err := os.ReadFile("../../docs/operate/recovery.md") // a test runs in its folder below e2e
	client.Must(o.t, err)
	_, section, _ := strings.Cut(string(page), "\n## "+heading+"\n")
	section, _, _ = strings.Cut(section, "\n## ")
	steps := manualStep.FindAllStringSubmatch(section, -1)
	if len(steps) == 0 {
		o.t.Fatalf("the manual has no steps under %q", heading)
	}
	for _, step := range steps {
		nodes := o.meant(step[1])
		for _, b := range nodes {
			o.Run(b, step[2])
		}
		if step[2] == "systemctl start polylog" {
			for _, b := range nodes {
				client.Must(o.t, b.AwaitReady())
			}
		}
	}
}

// meant returns the nodes on which the manual wants a command run.
func (o *Operator) meant(words string) []*harness.Broker {
	nodes := map[string][]*harness.Broker{
		"every node": o.nodes, "one node": o.nodes[len(o.nodes)-1:], "each survivor": o.Survivors, "the furthest": {o.furthest},
		"the others": slices.DeleteFunc(slices.Clone(o.nodes), func(b *harness.Broker) bool { return b == o.furthest }),
	}[words]
	if len(nodes) == 0 {
		o.t.Fatalf("no node is %q", words)
	}
	return nodes
}

// Run runs one step on a node. The step must succeed.
func (o *Operator) Run(b *harness.Broker, command string) {
	switch command {
	case "systemctl start polylog":
		client.Must(o.t, b.Begin())
	case "systemctl stop polylog":
		if !b.Ended() {
			client.Must(o.t, b.Stop())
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

func (o *Operator) execute(b *harness.Broker, command string) (out string, status int) {
	here := strings.NewReplacer("/var/lib/polylog", b.Dir, "/backup/polylog", o.Backup, "/etc/polylog/polylog.yaml", o.settings, "127.0.0.1:15672", b.HTTP)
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
		return RunCommand(o.t, harness.Command{Args: args[1:], Env: []string{SecretEnv}})
	}
	if args[0] == "install" { // the brokers have the test's user
		client.Must(o.t, os.Mkdir(b.Dir, 0o700))
		return "", 0
	}
	client.Must(o.t, runFileCommand(args...))
	return "", 0
}

// Fails runs a command that must end with status 1 and say something.
func (o *Operator) Fails(b *harness.Broker, command, says string) {
	o.t.Helper()
	if out, status := o.execute(b, command); status != 1 || !strings.Contains(out, says) {
		o.t.Errorf("%s ends with %d, and should say %q:\n%s", command, status, says, out)
	}
}

// WithSettings gives the operator a configuration file with the tier.* variables of env.
func (o *Operator) WithSettings(env []string) *Operator {
	settings := map[string]string{}
	for _, variable := range env {
		if name, value, _ := strings.Cut(variable, "="); strings.HasPrefix(name, "POLYLOG_TIER_") {
			settings[strings.ToLower(strings.TrimPrefix(name, "POLYLOG_TIER_"))] = value
		}
	}
	text := "tier:\n"
	for key, value := range settings {
		text += fmt.Sprintf("  %s: %q\n", key, value)
	}
	o.settings = filepath.Join(o.t.TempDir(), "polylog.yaml")
	client.Must(o.t, os.WriteFile(o.settings, []byte(text), 0o600))
	return o
}
