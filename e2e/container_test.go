package e2e

import (
	"bytes"
	"context"
	"encoding/pem"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/eclipse/paho.golang/paho"
	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"go.yaml.in/yaml/v4"

	"github.com/polylog-broker/polylog/e2e/harness"
	"github.com/polylog-broker/polylog/e2e/internal/client"
	"github.com/polylog-broker/polylog/logstore/seed"
)

// TestImage checks the image's content everywhere, and runs it where namespaces can be made.
func TestImage(t *testing.T) {
	t.Parallel()
	image, err := harness.BuildImage(t.TempDir())
	must(t, err)
	data, err := os.Stat(filepath.Join(image.Root, image.Volume))
	must(t, err)
	if data.Mode().Perm() != 0o777 || !slices.Contains(image.Env, "POLYLOG_DATA="+image.Volume) {
		t.Errorf("the volume %s has the mode %v, and the environment is %q", image.Volume, data.Mode(), image.Env)
	}
	if !slices.Equal(image.HealthCheck, []string{image.Command[0], "ready", "--wait=100s"}) || !strings.Contains(image.Labels, "image.version=") {
		t.Errorf("the health check is %q, and the labels are %s", image.HealthCheck, image.Labels)
	}
	wantPublicRoots(t, image.Root)
	for name, run := range map[string]func(*testing.T, *harness.Engine, *harness.Image){
		"DockerRun": dockerRun, "OtherNetworks": otherNetworks, "OldVolume": oldVolume, "Compose": composeUp,
	} {
		t.Run(name, func(t *testing.T) {
			engine, err := harness.NewEngine(t)
			seed.Needs(t, "the right to run a container", err)
			run(t, engine, image)
		})
	}
}

func TestImageFromSourceHasTheSameSettings(t *testing.T) {
	t.Parallel()
	settings := func(file string) []string {
		text, err := os.ReadFile("../" + file)
		must(t, err)
		_, stage, _ := strings.Cut(string(text), "FROM scratch")
		stage = strings.NewReplacer("--from=build /out/", "", "${BINARY}", "polylog").Replace(stage)
		return slices.DeleteFunc(strings.Split(stage, "\n"), func(line string) bool {
			return strings.HasPrefix(line, "#") || strings.HasPrefix(line, "ARG BINARY")
		})
	}
	if got, want := settings("Dockerfile.source"), settings("Dockerfile"); !slices.Equal(got, want) {
		t.Errorf("the last stage is %q, want %q", got, want)
	}
}

// wantPublicRoots checks that an image has the authority of Amazon's S3, where Go looks for it.
func wantPublicRoots(t *testing.T, root string) {
	t.Helper()
	text, err := os.ReadFile(filepath.Join(root, "etc/ssl/certs/ca-certificates.crt"))
	must(t, err)
	for block, rest := pem.Decode(text); block != nil; block, rest = pem.Decode(rest) {
		if bytes.Contains(block.Bytes, []byte("Amazon Root CA")) {
			return
		}
	}
	t.Error("the image lacks the public root certificates")
}

// visitor is a client's way to a broker: how it dials, and the host name that it is given.
type visitor struct {
	dial func(ctx context.Context, network, address string) (net.Conn, error)
	host string
}

func (v visitor) connect(t *testing.T, port string) net.Conn {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	conn, err := v.dial(ctx, "tcp", net.JoinHostPort(v.host, port))
	must(t, err)
	t.Cleanup(func() { conn.Close() })
	return conn
}

func (v visitor) asGuest(t *testing.T) (*amqp.Connection, error) {
	return amqp.Open(v.connect(t, "5672"), amqp.Config{Vhost: "/", SASL: []amqp.Authentication{&amqp.PlainAuth{Username: "guest", Password: "guest"}}})
}

// expectAdmitted tries AMQP as guest, and MQTT as guest and without a name.
func (v visitor) expectAdmitted(t *testing.T, want bool) {
	t.Helper()
	_, err := v.asGuest(t)
	if refusal, is := errors.AsType[*amqp.Error](err); want && err != nil || !want && (!is || refusal.Code != amqp.AccessRefused) {
		t.Errorf("AMQP at %s: %v; want guest admitted: %t", v.host, err, want)
	}
	for _, user := range []string{"guest", ""} {
		client := paho.NewClient(paho.ClientConfig{Conn: v.connect(t, "1883"), PacketTimeout: patience})
		ack, err := client.Connect(t.Context(), &paho.Connect{
			CleanStart: true, Username: user, Password: []byte(user), UsernameFlag: user != "", PasswordFlag: user != "",
		})
		if ack == nil || (ack.ReasonCode == 0) != want {
			t.Errorf("MQTT at %s: %v; want %q admitted: %t", v.host, err, user, want)
		}
	}
}

// expectKafka compares the addresses that a client is told, and has it produce and read as a group.
func (v visitor) expectKafka(t *testing.T, want ...string) {
	t.Helper()
	topic := "from-" + v.host
	c := client.Kafka(t, &harness.Broker{Kafka: v.host + ":9092"}, kgo.Dialer(v.dial), kgo.AllowAutoTopicCreation(),
		kgo.UnknownTopicRetries(-1), kgo.ConsumerGroup(topic), kgo.ConsumeTopics(topic))
	ctx, cancel := context.WithTimeout(t.Context(), 2*patience)
	defer cancel()
	await(t, "the brokers' addresses", func() error {
		brokers, err := kadm.NewClient(c).ListBrokers(ctx)
		var told []string
		for _, b := range brokers {
			told = append(told, fmt.Sprint(b.Host, ":", b.Port))
		}
		if slices.Sort(told); !slices.Equal(told, want) {
			return fmt.Errorf("a client of %s is told %q (%v), want %q", v.host, told, err, want)
		}
		return nil
	})
	client.Produce(t, c, client.Record(topic, 0, "hello"))
	for c.PollFetches(ctx).NumRecords() == 0 {
		must(t, ctx.Err())
	}
}

// quickGroups spares the tests a new group's wait for further members.
const quickGroups = "POLYLOG_GROUP_INITIAL_DELAY=0"

func dockerRun(t *testing.T, e *harness.Engine, image *harness.Image) {
	broker, app := e.Attach("broker"), e.Attach("app")
	for _, port := range []string{"5672", "9092", "1883"} {
		broker.Publish(port, port)
	}
	c := e.Run(harness.Container{Image: image, Network: broker, User: "1000", Env: []string{quickGroups}})
	must(t, c.AwaitHealthy())
	for line, passes := range map[string]bool{"rabbitmq-diagnostics -q ping && polylog ready || exit 1": true, "nc -z localhost 9092": false} {
		if err := c.Exec("/bin/sh", "-c", line); (err == nil) != passes {
			t.Errorf("the check %q: %v; want it to pass: %t", line, err, passes)
		}
	}
	host, neighbor := visitor{e.DialPublished, "localhost"}, visitor{app.Dial, "broker"}
	host.expectAdmitted(t, true)
	host.expectKafka(t, "127.0.0.1:9092")
	neighbor.expectAdmitted(t, true)
	neighbor.expectKafka(t, broker.IP+":9092")
	visitor{e.World.Dial, e.Host.IP}.expectAdmitted(t, false)
}

// otherNetworks runs the image where nothing may be guessed.
func otherNetworks(t *testing.T, e *harness.Engine, image *harness.Image) {
	app, routed := e.Attach("app"), e.Attach("routed")
	routed.Configure("route replace default via " + app.IP)
	for _, c := range []harness.Container{
		{Network: e.Host},
		{Network: routed},
		{Network: e.Attach("pod"), Env: []string{"KUBERNETES_SERVICE_HOST=kubernetes.invalid"}},
		{Network: e.Attach("off"), Env: []string{"POLYLOG_CONTAINER_GUESS=false"}},
		{Network: e.Attach("users"), Env: []string{"POLYLOG_USERS=[{name: guest, password: guest}]", "POLYLOG_MQTT_ANONYMOUS=local"}},
	} {
		c.Image = image
		must(t, e.Run(c).AwaitHealthy())
		visitor{c.Network.Dial, "localhost"}.expectAdmitted(t, true)
		visitor{e.Host.Dial, c.Network.IP}.expectAdmitted(t, false)
		visitor{app.Dial, c.Network.IP}.expectAdmitted(t, false)
	}
}

// oldVolume opens a volume that only root can use, as the first release's image left it.
func oldVolume(t *testing.T, e *harness.Engine, image *harness.Image) {
	old := harness.Start(t, harness.Options{Alone: true})
	client.Declare(t, client.OpenChannel(t, client.DialAMQP(t, old)), "orders", nil)
	client.PublishConfirmed(t, client.DialAMQP(t, old), "orders", "kept")
	must(t, old.Stop())
	c := e.Run(harness.Container{Image: image, Network: e.Attach("broker"), Volume: old.Dir})
	must(t, c.AwaitHealthy())
	conn, err := visitor{e.Host.Dial, "broker"}.asGuest(t)
	must(t, err)
	if d := client.Get(t, client.OpenChannel(t, conn), "orders"); string(d.Body) != "kept" {
		t.Errorf("the queue has %q", d.Body)
	}
	must(t, c.Stop())
}

func composeUp(t *testing.T, e *harness.Engine, image *harness.Image) {
	var file struct {
		Services map[string]struct {
			Environment map[string]string
			Ports       []string
		}
	}
	text, err := os.ReadFile("../docker-compose.yml")
	must(t, errors.Join(err, yaml.Unmarshal(text, &file)))
	app, volume := e.Attach("app"), t.TempDir() // this engine has one volume, so it holds the shared secret too
	var nodes []*harness.Container
	for name, service := range file.Services {
		c := &harness.Container{Image: image, Network: e.Attach(name), Volume: volume, Env: []string{quickGroups, "POLYLOG_DATA=/data/" + name}}
		for key, value := range service.Environment {
			value = regexp.MustCompile(`\$\{\w+:-(.*)\}`).ReplaceAllString(value, "$1")
			c.Env = append(c.Env, key+"="+strings.Replace(value, "/secret/", "/data/", 1))
		}
		for _, mapping := range service.Ports {
			ports, local := strings.CutPrefix(mapping, "127.0.0.1:")
			if !local {
				t.Fatalf("%s publishes %s to the world", name, mapping)
			}
			outer, inner, _ := strings.Cut(ports, ":")
			c.Network.Publish(outer, inner)
		}
		nodes = append(nodes, c)
	}
	for i, c := range nodes {
		if nodes[i] = e.Run(*c); i == 0 && nodes[0].Health() == nil {
			t.Error("the first node is healthy alone")
		}
	}
	for _, c := range nodes {
		must(t, c.AwaitHealthy())
	}
	host, neighbor := visitor{e.DialPublished, "localhost"}, visitor{app.Dial, "n1"}
	host.expectKafka(t, "localhost:9092", "localhost:9093", "localhost:9094")
	neighbor.expectKafka(t, "n1:9092", "n2:9092", "n3:9092")
	for _, v := range []visitor{host, neighbor} {
		_, err := v.asGuest(t)
		must(t, err)
	}
}
