package imports_test

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/eclipse/paho.golang/paho"
	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/polylog-broker/polylog/e2e/harness"
	"github.com/polylog-broker/polylog/e2e/internal/client"
)

// These tests give the indented lines of the guides to a shell, with the real brokers as sources.
// They replace only addresses, paths and logins. The sections with sessions are left to e2e/manual.

type guide struct {
	t      *testing.T
	b      *harness.Broker
	blocks [][]string // that are still to come
	env    []string
	dir    string
}

var indentedBlock = regexp.MustCompile(`(?m)^\n( {4,}\S.*\n)+`)

func openGuide(t *testing.T, b *harness.Broker, name string, replacements ...string) *guide {
	page, err := os.ReadFile("../../docs/migrate/" + name)
	must(t, err)
	g, here := &guide{t: t, b: b, env: os.Environ(), dir: t.TempDir()}, strings.NewReplacer(replacements...)
	sections := slices.DeleteFunc(strings.Split(string(page), "\n## "), func(s string) bool {
		return strings.Contains(s, "\n    $ ")
	})
	for _, block := range indentedBlock.FindAllString(strings.Join(sections, "\n## "), -1) {
		g.blocks = append(g.blocks, regexp.MustCompile(`\n +`).Split(here.Replace(strings.TrimSpace(block)), -1))
	}
	t.Cleanup(func() {
		if len(g.blocks) > 0 && !t.Failed() {
			t.Errorf("the test has not followed these lines of %s: %q", name, g.blocks)
		}
	})
	return g
}

// block returns the lines of the next block.
func (g *guide) block() (lines []string) {
	lines, g.blocks = g.blocks[0], g.blocks[1:]
	return lines
}

// start starts the next line. The result's cancel is Ctrl-C.
func (g *guide) start() *importRun {
	line := g.blocks[0][0]
	if g.blocks[0] = g.blocks[0][1:]; len(g.blocks[0]) == 0 {
		g.block()
	}
	g.t.Log("$", line)
	if rest, ours := strings.CutPrefix(line, "polylog "); ours {
		binary, err := harness.Binary()
		must(g.t, err)
		line = fmt.Sprintf("'%s' %s -http %s", binary, rest, g.b.HTTP)
	}
	cmd := exec.CommandContext(g.t.Context(), "sh", "-c", "exec "+line)
	r := &importRun{line: line, status: make(chan int, 1), cancel: func() { must(g.t, cmd.Process.Signal(os.Interrupt)) }}
	cmd.Stdout, cmd.Stderr, cmd.Dir = r, r, g.dir
	cmd.Env = append(slices.Clone(g.env), "POLYLOG_SOURCE_PASSWORD="+sourcePassword)
	must(g.t, cmd.Start())
	go func() {
		cmd.Wait() // the status tells
		r.status <- cmd.ProcessState.ExitCode()
	}()
	return r
}

func (g *guide) run(words ...string) {
	g.t.Helper()
	g.start().ends(g.t, 0, words...)
}

func TestRealRabbitMQMovesInAndBackByTheGuide(t *testing.T) {
	there, _ := startSourceRabbitMQ(t)
	b := harness.Start(t, harness.Options{})
	here, ch := rabbitSide{t, b.AMQP, b.HTTP}, there.furnish(map[string]amqp.Table{"jobs": nil})
	g := openGuide(t, b, "from-rabbitmq.md", "admin@old:15672", "mover@"+there.http,
		"create orders", "create orders -vhost shop", "bind orders", "bind -vhost shop orders")
	must(t, publishNumbered(ch, "jobs", 0, 100))
	must(t, ch.Close())

	g.run("shop", "joined")
	stepTwo := g.blocks[0]
	join := func() *importRun {
		follower := g.start()
		for _, vhost := range []string{"/", "shop"} {
			await(t, "the join", func() error { return follower.says("both sides are joined in vhost '" + vhost + "'") })
		}
		return follower
	}
	follower := join()
	here.wantNumbered("jobs", 0, 100, nil)
	g.run()
	g.blocks[0], g.blocks[1] = g.blocks[1], g.blocks[0] // Kafka consumers start before the last step
	g.run("created topic")
	g.run("bound")
	g.run("the messages of both brokers")
	follower.cancel()
	follower.ends(t, 0)
	g.start().ends(t, 1, "still at the source") // the test's own connection is, so the move is not over

	// The other vhost had no clients, so it is finished, and the guide says to repeat step 2.
	g.blocks = slices.Insert(g.blocks, 0, g.blocks[0], stepTwo)
	g.start().ends(t, 1, "vhost '/': an earlier -finish has ended its migration")
	follower = join()
	follower.cancel()
	follower.ends(t, 0)
	g.run("the migration of vhost '/' is rolled back", "the migration of vhost 'shop' is rolled back")
}

func addToMosquitto(t *testing.T, peer *harness.Peer, lines ...string) {
	name := filepath.Join(peer.Dir, "mosquitto.conf")
	text, err := os.ReadFile(name)
	must(t, errors.Join(err, os.WriteFile(name, append(text, strings.Join(lines, "\n")+"\n"...), 0o600)))
}

func TestRealMosquittoMovesInAndBackByTheGuide(t *testing.T) {
	peer, b, etc := startPeer(t, harness.LaunchMosquitto), harness.Start(t, harness.Options{}), t.TempDir()
	g := openGuide(t, b, "from-mosquitto.md", "old:1883", peer.Address, "polylog:1883", b.MQTT, "/etc/mosquitto", etc,
		"/var/lib/mosquitto", etc, "username admin", "username guest", "password secret", "password guest")
	acl := filepath.Join(etc, "acl")
	must(t, errors.Join(os.WriteFile(filepath.Join(etc, "passwd"), []byte(client.MosquittoPasswords), 0o600),
		os.WriteFile(acl, []byte("topic readwrite #\npattern readwrite dev/%u/#\n"), 0o600)))
	there := client.DialPaho(t, &harness.Broker{MQTT: peer.Address}, "nothing")
	for i := range 30_000 {
		there.Send(&paho.Publish{Topic: fmt.Sprint("fleet/", i%100, "/", i), Payload: make([]byte, 2000), QoS: byte(i % 2), Retain: true})
	}
	g.start().ends(t, 1, "the import is incomplete", "max_queued_messages 0")

	addToMosquitto(t, peer, g.block()...)
	must(t, syscall.Kill(peer.Pid(), syscall.SIGHUP))
	await(t, "Mosquitto's database", func() error {
		_, err := os.Stat(filepath.Join(etc, "mosquitto.db"))
		return errors.Join(err, syscall.Kill(peer.Pid(), syscall.SIGUSR1))
	})
	must(t, peer.Restart())
	g.run("retained messages 30,000 30,000 rules 2 2 users 2 2")
	g.block() // this Mosquitto has no bridges to import

	client.DialPaho(t, b, "nothing").Send(&paho.Publish{
		Topic: "dev/pump/rpm", Payload: []byte("900"), QoS: 2, Retain: true, Properties: &paho.PublishProperties{ContentType: "text/plain"},
	})
	g.run()
	addToMosquitto(t, peer, append([]string{"acl_file " + acl}, g.block()...)...)
	must(t, peer.Restart())
	await(t, "the bridged message", func() error {
		run := startImport(t, b, "mosquitto "+peer.Address+" -dry-run -filter dev/pump/rpm")
		<-run.status
		return run.says("retained messages 1 0")
	})
	client.DialPaho(t, &harness.Broker{MQTT: peer.Address}, "dev/#").Expect("dev/pump/rpm|900|2|text/plain|||[]|false")
}
