package testbed

import (
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"
)

// Broker is a running broker.
type Broker struct {
	*Process
	URL   string // for AMQP
	Kafka string // host:port, or empty
}

// PolylogBinary returns the binary that E2E_BINARY names, or builds bin/outbox/polylog from the
// repository around the working directory.
func PolylogBinary() (string, error) {
	if binary := os.Getenv("E2E_BINARY"); binary != "" {
		return filepath.Abs(binary)
	}
	module, err := exec.Command("go", "list", "-m", "-f", "{{.Dir}}").Output()
	if err != nil {
		return "", fmt.Errorf("finding the repository: %w", err)
	}
	root := filepath.Dir(strings.TrimSpace(string(module)))
	binary := filepath.Join(root, "bin", "outbox", "polylog")
	fresh := fmt.Sprint(binary, ".", os.Getpid()) // another test may be running the binary
	// The flags are those of make build, so that no package is compiled twice.
	build := exec.Command("go", "build", "-trimpath", "-buildvcs=false", "-o", fresh, ".")
	build.Dir, build.Env = root, append(os.Environ(), "CGO_ENABLED=0")
	if text, err := build.CombinedOutput(); err != nil {
		return "", fmt.Errorf("building polylog in %s (E2E_BINARY can name a binary): %w\n%s", root, err, text)
	}
	return binary, os.Rename(fresh, binary)
}

// Polylog starts the binary as one node. The arguments are added to polylog serve.
func Polylog(binary string, args ...string) (*Broker, error) {
	ports, err := freePorts(2)
	if err != nil {
		return nil, err
	}
	p, err := New("polylog")
	if err != nil {
		return nil, err
	}
	amqp, kafka := "127.0.0.1:"+ports[0], "127.0.0.1:"+ports[1]
	p.Args = append([]string{binary, "serve", "--data", filepath.Join(p.Dir, "data"),
		"--amqp", amqp, "--kafka", kafka, "--mqtt", "", "--http", ""}, args...)
	p.Ready = func() error { return answers(amqp, amqpGreeting) }
	return &Broker{p, "amqp://guest:guest@" + amqp + "/", kafka}, p.launch()
}

// PolylogCluster starts the binary as three nodes. The caller closes them, also after an error.
func PolylogCluster(binary string) ([]*Broker, error) {
	seeds, err := freePorts(3)
	if err != nil {
		return nil, err
	}
	for i := range seeds {
		seeds[i] = "127.0.0.1:" + seeds[i]
	}
	nodes, errs := make([]*Broker, 3), make([]error, 3)
	var all sync.WaitGroup
	for i := range nodes {
		all.Go(func() {
			nodes[i], errs[i] = Polylog(binary, "--node", fmt.Sprint("n", i), "--cluster", seeds[i],
				"--seeds", strings.Join(seeds, ","), "--set", "cluster.secret=only-for-this-test")
		})
	}
	all.Wait()
	return slices.DeleteFunc(nodes, func(b *Broker) bool { return b == nil }), errors.Join(errs...)
}

// RabbitMQ starts Debian's RabbitMQ as a node that knows no other, with one further setting.
func RabbitMQ(setting string) (*Broker, error) {
	// The script in PATH would change the user and the folders.
	script, err := installed("/usr/lib/rabbitmq/lib/rabbitmq_server-*/sbin/rabbitmq-server")
	if err != nil {
		return nil, err
	}
	ports, err := freePorts(3)
	if err != nil {
		return nil, err
	}
	// Erlang would otherwise start its port mapper as a daemon that stays.
	mapper, err := New("epmd")
	if err != nil {
		return nil, err
	}
	mapper.Args = []string{"epmd", "-port", ports[1], "-address", "127.0.0.1"}
	mapper.Ready = func() error { return answers("127.0.0.1:"+ports[1], "\x00\x01n") }
	if err := mapper.launch(); err != nil {
		return nil, err
	}
	p, err := New("rabbitmq")
	p.beside = mapper
	at, address := func(name string) string { return filepath.Join(p.Dir, name) }, "127.0.0.1:"+ports[0]
	if err == nil {
		err = errors.Join(os.WriteFile(at("plugins"), []byte("[].\n"), 0o600), os.WriteFile(at("env"), nil, 0o600),
			os.WriteFile(at("rabbitmq.conf"), []byte("listeners.tcp.default = "+address+"\n"+setting+"\n"), 0o600))
	}
	if err != nil {
		p.Close()
		return nil, err
	}
	p.Args = []string{script}
	p.Env = []string{
		"HOME=" + p.Dir, "ERL_EPMD_PORT=" + ports[1], "ERL_EPMD_ADDRESS=127.0.0.1",
		"RABBITMQ_NODENAME=outbox-" + ports[0] + "@localhost", "RABBITMQ_DIST_PORT=" + ports[2],
		"RABBITMQ_MNESIA_BASE=" + at("data"), "RABBITMQ_LOG_BASE=" + at("log"), "RABBITMQ_CONF_ENV_FILE=" + at("env"),
		"RABBITMQ_CONFIG_FILE=" + at("rabbitmq"), "RABBITMQ_ENABLED_PLUGINS_FILE=" + at("plugins"),
		"RABBITMQ_SERVER_ADDITIONAL_ERL_ARGS=-kernel inet_dist_use_interface {127,0,0,1}",
		"RUNNING_UNDER_SYSTEMD=true", // the script then becomes the server, which so ends with the tests
	}
	p.Ready = func() error { return answers(address, amqpGreeting) }
	return &Broker{Process: p, URL: "amqp://guest:guest@" + address + "/"}, p.launch()
}

const amqpGreeting = "AMQP\x00\x00\x09\x01"

// answers returns nil if a server answers a greeting with anything.
func answers(address, greeting string) error {
	c, err := net.DialTimeout("tcp", address, 10*time.Second)
	if err != nil {
		return err
	}
	defer c.Close()
	c.SetDeadline(time.Now().Add(10 * time.Second))
	if _, err := c.Write([]byte(greeting)); err != nil {
		return err
	}
	_, err = c.Read(make([]byte, 1))
	return err
}

// installed returns the last file that matches a pattern.
func installed(pattern string) (string, error) {
	found, _ := filepath.Glob(pattern)
	if len(found) == 0 {
		return "", fmt.Errorf("%s is missing; `scripts/outbox.sh install` installs it", pattern)
	}
	return found[len(found)-1], nil
}
