package harness

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
)

// Engine builds what a container engine builds, from network namespaces. The host is a namespace
// too, and none has a link to this machine's own network.
//
//	world --- 198.18.0.0/30 --- host --- bridge 172.17.0.0/16 --- containers
//
// The test's goroutine sets it up. Afterwards any goroutine may dial.
type Engine struct {
	Host, World *Space

	t         T
	name      string            // begins the names of the namespaces
	hosts     map[string]string // a container's name -> its IP address
	published map[string]string // a port of the host -> a container's address
	hasNAT    bool
}

// Space is a network namespace of an Engine.
type Space struct {
	IP     string
	name   string
	engine *Engine
}

// sandbox runs a command in the read-only root $1, with the volume $2 at $3, as the user $4. The
// command keeps only the capability that chroot needs.
const sandbox = `root=$1 volume=$2 at=$3 user=$4; shift 4
mount --bind -o ro "$root" "$root" && mount --bind "$volume" "$root$at" && mount -t proc proc "$root/proc" && cd "$root" &&
exec setpriv --reuid="${user:-0}" --clear-groups --pdeathsig=KILL --inh-caps=-all,+sys_chroot --ambient-caps=+sys_chroot \
	--bounding-set=-all,+sys_chroot chroot . "$@"`

// NewEngine makes a host and a world for a test. It returns an error where that is not possible,
// most often for want of the right to.
func NewEngine(t T) (*Engine, error) {
	if os.Getenv(raceVar) != "" {
		return nil, errors.New("a binary with the race detector needs libraries that the image lacks")
	}
	n, err := NewNetwork()
	if err != nil {
		return nil, err
	}
	e := &Engine{t: t, name: n.name, hosts: map[string]string{}, published: map[string]string{}}
	t.Cleanup(func() { e.must(n.Close()) })
	e.Host = &Space{"198.18.0.1", n.name + "hub", e}
	err = errors.Join(
		inSpace(e.Host.name, func() {}),
		ip("netns", "exec", e.Host.name, "unshare", "--mount-proc", "setpriv", "--reuid=1000", "--pdeathsig=KILL",
			"--inh-caps=+sys_chroot", "--ambient-caps=+sys_chroot", "--bounding-set=-all,+sys_chroot", "chroot", "/", "true"),
		ip("-n", e.Host.name, "link", "add", "docker0", "address", "02:42:00:00:00:01", "type", "bridge"),
	)
	if err != nil {
		return nil, err
	}
	e.World = e.connect("world", "198.18.0.2/30", e.Host.IP)
	e.Host.Configure("addr add 198.18.0.1/30 dev to-world", "addr add 172.17.0.1/16 dev docker0", "link set docker0 up")
	err = e.nft("add table ip nat; add chain ip nat published { type nat hook prerouting priority -100; }")
	if e.hasNAT = err == nil; !e.hasNAT {
		t.Logf("the world reaches published ports by a route instead of NAT: %v", err)
	}
	return e, nil
}

func (e *Engine) must(err error) {
	e.t.Helper()
	if err != nil {
		e.t.Fatalf("%v", err)
	}
}

func (e *Engine) nft(rules string) error { return ip("netns", "exec", e.Host.name, "nft", rules) }

// Configure runs commands of ip(8) in the namespace.
func (s *Space) Configure(commands ...string) {
	for _, c := range commands {
		s.engine.must(ip(append([]string{"-n", s.name}, strings.Fields(c)...)...))
	}
}

// connect makes a namespace whose eth0 leads to the host.
func (e *Engine) connect(name, prefix, router string) *Space {
	s := &Space{netip.MustParsePrefix(prefix).Addr().String(), e.name + name, e}
	e.must(ip("netns", "add", s.name))
	e.Host.Configure("link add to-"+name+" type veth peer name eth0 netns "+s.name, "link set to-"+name+" up")
	s.Configure("link set lo up", "addr add "+prefix+" dev eth0", "link set eth0 up", "route add default via "+router)
	return s
}

// Attach makes the network of a container on the bridge.
func (e *Engine) Attach(name string) *Space {
	s := e.connect(name, fmt.Sprintf("172.17.0.%d/16", len(e.hosts)+2), "172.17.0.1")
	e.Host.Configure("link set to-" + name + " master docker0")
	e.hosts[name] = s.IP
	return s
}

// Publish maps a port of the host to one of the container.
func (s *Space) Publish(hostPort, port string) {
	e := s.engine
	e.published[hostPort] = net.JoinHostPort(s.IP, port)
	if e.hasNAT {
		e.must(e.nft(fmt.Sprintf("add rule ip nat published ip daddr %s tcp dport %s dnat to %s", e.Host.IP, hostPort, e.published[hostPort])))
	}
}

// Dial connects from inside the namespace, to an IP address, localhost or a container's name.
func (s *Space) Dial(ctx context.Context, network, address string) (conn net.Conn, err error) {
	e := s.engine
	host, port, err := net.SplitHostPort(address)
	switch {
	case err != nil:
		return nil, err
	case host == "localhost":
		host = "127.0.0.1"
	case e.hosts[host] != "":
		host = e.hosts[host]
	case net.ParseIP(host) == nil:
		return nil, fmt.Errorf("no container is named %q", host)
	}
	address = net.JoinHostPort(host, port)
	if to := e.published[port]; to != "" && host == e.Host.IP && !e.hasNAT {
		address = to
	}
	entered := inSpace(s.name, func() { conn, err = new(net.Dialer).DialContext(ctx, network, address) })
	return conn, errors.Join(entered, err)
}

// DialPublished connects as the engine's proxy does for a client on the host. It reaches published
// ports on the loopback and nothing else, as where the engine runs in a virtual machine.
func (e *Engine) DialPublished(ctx context.Context, network, address string) (net.Conn, error) {
	host, port, _ := net.SplitHostPort(address)
	if e.published[port] == "" || host != "localhost" && host != "127.0.0.1" {
		return nil, fmt.Errorf("%s is no published port", address)
	}
	return e.Host.Dial(ctx, network, e.published[port])
}

// Container is a process of an Image. The fields are the options of docker run.
type Container struct {
	Image   *Image
	Network *Space
	User    string   // a number; "": root
	Volume  string   // a folder; "": Run makes a new volume
	Env     []string // NAME=value

	process *process
}

// Run starts the container, which ends with the test. It knows the names attached so far.
func (e *Engine) Run(c Container) *Container {
	temp, err := os.MkdirTemp(filepath.Dir(c.Image.Root), "container-")
	e.must(err)
	if c.Volume == "" {
		// A new volume takes the mode of the image's folder.
		c.Volume = filepath.Join(temp, "volume")
		e.must(copyPath(filepath.Join(c.Image.Root, c.Image.Volume), c.Volume))
	}
	e.must(c.Image.addHosts(e.hosts))
	c.process, err = startProcess(c.Network.name, filepath.Join(temp, "log"), nil, c.command(c.Image.Command))
	e.must(err)
	e.t.Cleanup(func() {
		if e.t.Failed() {
			e.t.Logf("%s", c.process.tail())
		}
		if !c.process.ended() {
			e.must(c.process.kill())
		}
	})
	return &c
}

// command returns the command line that runs argv in the container.
func (c *Container) command(argv []string) []string {
	return slices.Concat(
		[]string{"env", "-i", "PATH=" + os.Getenv("PATH")}, c.Image.Env, c.Env,
		[]string{"ip", "netns", "exec", c.Network.name, "unshare", "--mount", "sh", "-c", sandbox, "sandbox"},
		[]string{c.Image.Root, c.Volume, c.Image.Volume, c.User}, argv)
}

// Health runs the image's health check once. It does not wait for a start, so that AwaitHealthy
// notices a container that has ended.
func (c *Container) Health() error {
	return c.Exec(slices.Concat(c.Image.HealthCheck, []string{"--wait=0"})...)
}

// Exec runs a command as docker exec does.
func (c *Container) Exec(words ...string) error {
	argv := c.command(words)
	if text, err := exec.Command(argv[0], argv[1:]...).CombinedOutput(); err != nil {
		return fmt.Errorf("%w: %s", err, text)
	}
	return nil
}

// Output returns what a command prints, whatever its exit status.
func (c *Container) Output(words ...string) string {
	argv := c.command(words)
	text, _ := exec.Command(argv[0], argv[1:]...).CombinedOutput()
	return string(text)
}

// AwaitHealthy waits until the health check passes.
func (c *Container) AwaitHealthy() error { return c.process.awaitReady(readyLimit, c.Health) }

// Stop ends the container with SIGTERM.
func (c *Container) Stop() error { return c.process.stop() }
