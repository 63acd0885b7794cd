package e2e

import (
	"archive/tar"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/eclipse/paho.golang/paho"
	"github.com/klauspost/compress/zstd"
	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/polylog-broker/polylog/e2e/harness"
	"github.com/polylog-broker/polylog/e2e/internal/admin"
	"github.com/polylog-broker/polylog/e2e/internal/client"
)

// testdata/releases has the data directories that each release wrote, as a single node and as three
// nodes. Each has a checkpoint from a clean shutdown, and a tail that ends in a crash. After a
// release, add it to the list and run:
//
//	E2E_WRITE_DATA=1 go test ./e2e -run TestWriteTheDataOfEachRelease
//
// That writes the missing archives.
var releases = []oldRelease{
	{"0.1.0", harness.FirstRelease, 1}, {"0.2.0", harness.SecondRelease, 2}, {"0.3.0", harness.ThirdRelease, 3},
	{"0.4.0", harness.FourthRelease, 4}, {"0.5.0", harness.FifthRelease, 5}, {"0.6.0", harness.SixthRelease, 6},
	{"0.7.0", harness.SeventhRelease, 7}, {"0.8.0", harness.EighthRelease, 8}, {"0.9.0", harness.NinthRelease, 9},
	{"0.10.0", harness.TenthRelease, 10}, {"1.0.0-rc.1", harness.FirstCandidate, 11},
}

type oldRelease struct {
	version, commit string
	number          int
}

func (r oldRelease) hasExchangesAndMQTT() bool     { return r.number >= 2 }
func (r oldRelease) hasUsersAndTransactions() bool { return r.number >= 3 }

// eachArchive runs a subtest for each release and cluster size.
func eachArchive(t *testing.T, test func(t *testing.T, r oldRelease, nodes int, archive string)) {
	for _, r := range releases {
		for _, nodes := range []int{1, 3} {
			name := fmt.Sprint(r.version, "-", nodes)
			t.Run(name, func(t *testing.T) {
				t.Parallel()
				test(t, r, nodes, filepath.Join("testdata", "releases", name+".tar.zst"))
			})
		}
	}
}

func idleNodes(t *testing.T, nodes int, env ...string) *harness.Cluster {
	c := harness.StartCluster(t, harness.ClusterOptions{Nodes: nodes, Idle: true, Env: append(env, "POLYLOG_STORAGE_SEGMENT_BYTES=4MiB", "POLYLOG_SHUTDOWN_TIMEOUT=2s")})
	c.Nodes[0].Single(nodes == 1)
	return c
}

func startSettled(t *testing.T, c *harness.Cluster) {
	if must(t, c.Start()); len(c.Nodes) > 1 {
		must(t, admin.AwaitSettled(c))
	}
}

func TestTheDataOfEachReleaseOpensWhole(t *testing.T) {
	t.Parallel()
	eachArchive(t, func(t *testing.T, r oldRelease, nodes int, archive string) {
		// The archives age, so nothing may expire.
		c := idleNodes(t, nodes, "POLYLOG_RETENTION_TIME=0", "POLYLOG_GROUP_OFFSETS_RETENTION=0",
			"POLYLOG_KAFKA_ANONYMOUS=local", "POLYLOG_MQTT_ANONYMOUS=local")
		must(t, unpackNodes(archive, c.Nodes))
		startSettled(t, c)
		r.expectData(t, c.Nodes[nodes-1])
		if nodes > 1 {
			must(t, c.AwaitEqual(patience))
		}
		for _, b := range c.Nodes {
			must(t, b.Kill()) // the last node of a cluster could not stop cleanly
			admin.CheckLog(t, b)
		}
	})
}

func TestWriteTheDataOfEachRelease(t *testing.T) {
	if os.Getenv("E2E_WRITE_DATA") == "" {
		return // this is a generator
	}
	eachArchive(t, func(t *testing.T, r oldRelease, nodes int, archive string) {
		if _, err := os.Stat(archive); err == nil {
			return
		}
		binary, err := harness.BuildReleased(t.TempDir(), r.commit)
		must(t, err)
		c := idleNodes(t, nodes)
		for _, b := range c.Nodes {
			if b.UseBinary(binary); !r.hasExchangesAndMQTT() {
				b.DisableMQTT()
			}
		}
		startSettled(t, c)
		r.writeTopology(t, c.Nodes[0])
		r.writeMessages(t, c.Nodes[0], "first")
		for _, b := range c.Nodes {
			must(t, b.Stop())
			startSettled(t, c)
		}
		r.writeMessages(t, c.Nodes[0], "second")
		r.writeProgress(t, c.Nodes[0])
		for _, b := range c.Nodes {
			must(t, b.Kill())
		}
		must(t, packNodes(archive, c.Nodes))
	})
}

var persistentSession = &paho.Connect{ClientID: "device", Properties: &paho.ConnectProperties{SessionExpiryInterval: new(uint32(math.MaxUint32))}}

func (r oldRelease) writeTopology(t *testing.T, b *harness.Broker) {
	ch := client.OpenChannel(t, client.DialAMQP(t, b))
	client.Declare(t, ch, "audit", nil)
	client.Declare(t, ch, "dead", nil)
	client.Declare(t, ch, "jobs", r.jobArguments())
	client.CreateTopic(t, b, "events", 1)
	if r.hasExchangesAndMQTT() {
		must(t, ch.ExchangeDeclare("orders", "topic", true, false, false, false, nil))
		must(t, errors.Join(ch.QueueBind("jobs", "order.*", "orders", false, nil), ch.QueueBind("audit", "#", "orders", false, nil)))
		device := client.ConnectPaho(t, b, persistentSession)
		_, err := device.Subscribe(t.Context(), &paho.Subscribe{Subscriptions: []paho.SubscribeOptions{{Topic: "commands/#", QoS: 1}}})
		must(t, errors.Join(err, device.Disconnect(&paho.Disconnect{})))
	}
	if r.hasUsersAndTransactions() {
		client.CreateTopic(t, b, "invoices", 1)
		admin.CallAPI(t, b.HTTP, "PUT users/ann", `{"password":"sesame","tags":""}`)
		admin.CallAPI(t, b.HTTP, "PUT permissions/%2F/ann", `{"configure":"","write":"","read":"^audit$"}`)
		admin.CallAPI(t, b.HTTP, "PUT policies/%2F/limit", `{"pattern":"^audit$","definition":{"max-length":77}}`)
	}
}

func (r oldRelease) jobArguments() amqp.Table {
	if !r.hasExchangesAndMQTT() {
		return nil
	}
	return amqp.Table{"x-dead-letter-exchange": "", "x-dead-letter-routing-key": "dead"}
}

// writeMessages publishes three messages to both queues, and produces three records.
func (r oldRelease) writeMessages(t *testing.T, b *harness.Broker, prefix string) {
	publisher, producer := client.NewConfirmer(t, client.OpenChannel(t, client.DialAMQP(t, b))), client.Kafka(t, b)
	must(t, publisher.Confirm(false))
	for _, text := range client.Numbered(prefix, 3) {
		m := amqp.Publishing{DeliveryMode: amqp.Persistent, CorrelationId: "c", Headers: amqp.Table{"n": int32(7)}, Body: []byte(text)}
		if r.hasExchangesAndMQTT() {
			publisher.Sends("orders", "order.paid", m, true)
		} else {
			publisher.Sends("", "jobs", m, true)
			publisher.Sends("", "audit", m, true)
		}
		client.Produce(t, producer, client.Record("events", 0, text))
	}
}

// writeProgress acknowledges the first and the third job, and leaves the second unacknowledged.
func (r oldRelease) writeProgress(t *testing.T, b *harness.Broker) {
	ch := client.OpenChannel(t, client.DialAMQP(t, b))
	jobs := []amqp.Delivery{client.Get(t, ch, "jobs"), client.Get(t, ch, "jobs"), client.Get(t, ch, "jobs")}
	must(t, errors.Join(jobs[0].Ack(false), jobs[2].Ack(false), ch.Qos(1, 0, false)))
	if r.hasExchangesAndMQTT() {
		sender := client.ConnectPaho(t, b, &paho.Connect{ClientID: "sender", CleanStart: true})
		sender.Send(&paho.Publish{Topic: "commands/1", QoS: 1, Payload: []byte("waiting")})
		sender.Send(&paho.Publish{Topic: "state/1", QoS: 1, Retain: true, Payload: []byte("retained")})
	}
	if r.hasUsersAndTransactions() {
		producer := client.ClusterKafka(t, b, kgo.TransactionalID("billing"))
		client.Transact(t, producer, "aborted", "invoices")
		must(t, producer.EndTransaction(t.Context(), kgo.TryAbort))
		client.Transact(t, producer, "committed", "invoices")
		must(t, producer.EndTransaction(t.Context(), kgo.TryCommit))
	}
	var offsets kadm.Offsets
	offsets.AddOffset("events", 0, 4, -1)
	// The commit makes the acks durable too.
	must(t, kadm.NewClient(client.ClusterKafka(t, b)).CommitAllOffsets(t.Context(), "readers", offsets))
}

func (r oldRelease) expectData(t *testing.T, b *harness.Broker) {
	all := slices.Concat(client.Numbered("first", 3), client.Numbered("second", 3))
	client.ExpectFetched(t, b, "events", 0, all)
	offsets, err := kadm.NewClient(client.ClusterKafka(t, b)).FetchOffsets(t.Context(), "readers")
	if at := offsets["events"][0].At; err != nil || at != 4 {
		t.Errorf("the group is at %d (%v)", at, err)
	}

	conn := client.DialAMQP(t, b)
	ch := client.OpenChannel(t, conn)
	client.Declare(t, ch, "jobs", r.jobArguments())
	client.AwaitReady(t, ch, "jobs", 4)
	held := client.Get(t, ch, "jobs")
	client.ExpectFields(t, all[1]+"|true|c|7", string(held.Body), held.Redelivered, held.CorrelationId, held.Headers["n"])
	must(t, held.Reject(false))
	r.writeMessages(t, b, "new") // by the stored bindings
	client.ExpectConsumed(t, conn, "jobs", slices.Concat(all[3:], client.Numbered("new", 3)))
	client.ExpectConsumed(t, conn, "audit", slices.Concat(all, client.Numbered("new", 3)))

	if r.hasExchangesAndMQTT() {
		client.ExpectFields(t, "orders|order.paid", held.Exchange, held.RoutingKey)
		client.ExpectConsumed(t, conn, "dead", all[1:2])
		waiting := client.Arrival(t, client.ConnectPaho(t, b, persistentSession).Messages)
		retained := client.Arrival(t, client.DialPaho(t, b, "state/#").Messages)
		client.ExpectFields(t, "waiting|retained", string(waiting.Payload), string(retained.Payload))
	}
	if r.hasUsersAndTransactions() {
		client.ExpectCommitted(t, b, "invoices", "committed")
		admin.AwaitAPI(t, b, "policies/%2F/limit", `"max-length":77`)
		ann, err := amqp.Dial("amqp://ann:sesame@" + b.AMQP)
		must(t, err)
		defer ann.Close()
		ch := client.OpenChannel(t, ann)
		client.ExpectEmpty(t, ch, "audit")
		if _, _, err := ch.Get("jobs", true); !strings.Contains(fmt.Sprint(err), "ACCESS_REFUSED") {
			t.Errorf("reading without a permission gives %v", err)
		}
	}
}

// packNodes writes the nodes' data directories to an archive, each under its node's name.
func packNodes(archive string, nodes []*harness.Broker) error {
	f, err := os.Create(archive)
	if err != nil {
		return err
	}
	compressed, _ := zstd.NewWriter(f, zstd.WithEncoderLevel(zstd.SpeedBestCompression)) // the option is valid
	w := tar.NewWriter(compressed)
	for _, b := range nodes {
		err = errors.Join(err, fs.WalkDir(os.DirFS(b.Dir), ".", func(name string, e fs.DirEntry, err error) error {
			header, content := &tar.Header{Name: b.Name + "/" + name, Typeflag: tar.TypeDir}, []byte(nil)
			if err == nil && !e.IsDir() {
				content, err = os.ReadFile(filepath.Join(b.Dir, name))
				header.Typeflag, header.Size = tar.TypeReg, int64(len(content))
			}
			if err = errors.Join(err, w.WriteHeader(header)); err == nil {
				_, err = w.Write(content)
			}
			return err
		}))
	}
	return errors.Join(err, w.Close(), compressed.Close(), f.Close())
}

func unpackNodes(archive string, nodes []*harness.Broker) error {
	f, err := os.Open(archive)
	if err != nil {
		return err
	}
	defer f.Close()
	plain, _ := zstd.NewReader(f) // it has no options
	defer plain.Close()
	for r := tar.NewReader(plain); err == nil; {
		var header *tar.Header
		if header, err = r.Next(); err == io.EOF {
			return nil
		} else if err != nil {
			return err
		}
		node, name, _ := strings.Cut(header.Name, "/")
		path := filepath.Join(nodes[slices.IndexFunc(nodes, func(b *harness.Broker) bool { return b.Name == node })].Dir, name)
		if header.Typeflag == tar.TypeDir {
			err = os.MkdirAll(path, 0o700)
			continue
		}
		content, readErr := io.ReadAll(r)
		err = errors.Join(readErr, os.WriteFile(path, content, 0o600))
	}
	return err
}
