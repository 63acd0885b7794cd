package tiering

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/eclipse/paho.golang/paho"
	paho3 "github.com/eclipse/paho.mqtt.golang"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/polylog-broker/polylog/e2e/harness"
	"github.com/polylog-broker/polylog/e2e/internal/admin"
	"github.com/polylog-broker/polylog/e2e/internal/client"
	"github.com/polylog-broker/polylog/e2e/internal/traffic"
	"github.com/polylog-broker/polylog/e2e/sim"
	"github.com/polylog-broker/polylog/logstore/seed"
)

// lostSite is a broker with something in each protocol, all of whose records are in the bucket.
type lostSite struct {
	t     *testing.T
	nodes []*harness.Broker
	sent  []string
	// restores counts the offset gaps at the end of each partition.
	restores int
}

// fixedGap makes the offsets after a restore predictable.
const fixedGap = "POLYLOG_RESTORE_OFFSET_GAP=16777216"

// restorable returns the settings of a broker whose records leave its disk at once.
func restorable(bucket string) []string {
	return append(harness.EagerTiers(bucket), "POLYLOG_STORAGE_SEGMENT_BYTES=64KiB", admin.SecretEnv, fixedGap,
		"POLYLOG_KAFKA_ANONYMOUS=local", "POLYLOG_MQTT_ANONYMOUS=local") // the oldest release under test knows no STOMP
}

// offlineDevice connects the MQTT session that a restore must bring back.
func offlineDevice(t *testing.T, b *harness.Broker, messages chan<- paho3.Message) (c paho3.Client, complete func(paho3.Token)) {
	complete = func(token paho3.Token) {
		t.Helper()
		client.Arrival(t, token.Done())
		must(t, token.Error())
	}
	c = paho3.NewClient(paho3.NewClientOptions().AddBroker(b.MQTT).SetClientID("device").
		SetUsername("guest").SetPassword("guest").SetCleanSession(false).SetAutoReconnect(false).
		SetDefaultPublishHandler(func(_ paho3.Client, m paho3.Message) { messages <- m }))
	complete(c.Connect())
	return c, complete
}

func fillSite(t *testing.T, nodes ...*harness.Broker) *lostSite {
	s, b := &lostSite{t: t, nodes: nodes}, nodes[0]
	for i := range 20 {
		s.sent = append(s.sent, fmt.Sprintf("%-*d", 20<<10, i))
	}
	admin.LoginSays(t, b, "user add app", 0)
	device, complete := offlineDevice(t, b, nil)
	complete(device.Subscribe("fleet/#", 1, nil))
	device.Disconnect(uint(patience.Milliseconds()))
	conn := client.DialAMQP(t, b)
	ch := client.OpenChannel(t, conn)
	client.Declare(t, ch, "jobs", nil)
	client.PublishConfirmed(t, conn, "jobs", append([]string{"settled"}, s.sent...)...)
	must(t, client.Get(t, ch, "jobs").Ack(false))
	must(t, conn.Close())
	client.CreateTopic(t, b, "events", 1)
	producer, sensor := client.Kafka(t, b, kgo.ProducerBatchCompression(kgo.NoCompression())), client.DialPaho(t, b, "other")
	for _, text := range s.sent {
		client.Produce(t, producer, &kgo.Record{Topic: "events", Value: []byte(text)})
		sensor.Send(&paho.Publish{Topic: "fleet/7", QoS: 1, Payload: []byte(text)})
	}
	producer.Close()
	admin.CommandSays(t, b, "group reset billing events -to 7", 0)
	admin := kadm.NewClient(client.Kafka(t, b))
	defer admin.Close()
	for topic, end := range map[string]int64{"jobs": 21, "events": 20, "fleet": 20} {
		await(t, topic+" to move to the bucket", func() error {
			local, err := admin.ListLocalLogStartOffsets(t.Context(), topic)
			if at, _ := local.Lookup(topic, 0); err == nil && at.Offset < end {
				err = fmt.Errorf("it is local from offset %d on", at.Offset)
			}
			return err
		})
	}
	return s
}

// loseAllDisks takes a snapshot, confirms one more message, and erases the nodes.
func (s *lostSite) loseAllDisks() {
	t, b := s.t, s.nodes[len(s.nodes)-1]
	admin.LoginSays(t, b, "tier snapshot", 0, "the bucket has a snapshot")
	admin.LoginSays(t, b, "tier check", 0, "the bucket is sound", "and the snapshot")
	admin.LoginSays(t, b, "tier status", 0, "owner this broker", "waiting 0 B")
	client.PublishConfirmed(t, client.DialAMQP(t, b), "jobs", "after the snapshot")
	for _, b := range s.nodes {
		must(t, errors.Join(b.Kill(), os.RemoveAll(b.Dir), os.Mkdir(b.Dir, 0o700)))
	}
}

func (s *lostSite) expectAll(b *harness.Broker) {
	t := s.t
	admin.LoginSays(t, b, "user list", 0, "app")
	admin.CommandSays(t, b, "group show billing", 0, fmt.Sprintf("0 7 %d 13", 20+s.restores<<24))
	messages := make(chan paho3.Message, len(s.sent))
	device, _ := offlineDevice(t, b, messages)
	defer device.Disconnect(0)
	records, ch := client.FetchAll(t, b, "events"), client.OpenChannel(t, client.DialAMQP(t, b))
	if n := client.Ready(t, ch, "jobs"); n != len(s.sent) || len(records) != len(s.sent) {
		t.Fatalf("the queue has %d messages and the topic %d, want %d", n, len(records), len(s.sent))
	}
	jobs, err := ch.Consume("jobs", "", true, false, false, false, nil)
	must(t, err)
	for i, want := range s.sent {
		for protocol, got := range map[string][]byte{"AMQP": client.Next(t, jobs).Body, "Kafka": records[i].Value, "MQTT": client.Arrival(t, messages).Payload()} {
			if string(got) != want {
				t.Fatalf("%s has %.20q in place of message %d", protocol, got, i)
			}
		}
	}
}

const restoreCommand = "polylog tier restore -config /etc/polylog/polylog.yaml /var/lib/polylog"

func restoreSite(t *testing.T, env []string, nodes ...*harness.Broker) {
	s, o := fillSite(t, nodes...), admin.NewOperator(t, nodes...).WithSettings(env)
	o.Fails(nodes[0], restoreCommand, "is not empty")
	s.loseAllDisks()
	o.Follow("Restore from the bucket")
	s.restores = 1
	s.expectAll(nodes[0])
	admin.WantFreshSchemaID(t, nodes[0], 1) // the lost disks might have had a first schema
	admin.LoginSays(t, nodes[0], "tier snapshot", 0)
	admin.LoginSays(t, nodes[0], "tier status", 0, "owner this broker")
}

func TestManualRestoresANodeFromTheBucket(t *testing.T) {
	t.Parallel()
	env := restorable(t.TempDir())
	restoreSite(t, env, harness.Start(t, harness.Options{Alone: true, Env: env}))
}

func TestManualRestoresAClusterFromTheBucket(t *testing.T) {
	t.Parallel()
	sim.OrSoak(t)
	env := restorable(t.TempDir())
	c := harness.StartCluster(t, harness.ClusterOptions{Env: env})
	restoreSite(t, env, c.Nodes...)
	must(t, c.AwaitEqual(patience))
}

// `make conformance` runs this test with Garage, and `make soak` with SeaweedFS too.
func TestRealS3HoldsAndRestoresABroker(t *testing.T) {
	t.Parallel()
	if len(harness.S3Servers()) == 0 {
		seed.Soak(t)
		seed.Needs(t, "an S3 server", errors.New("the soak's part s3 starts them"))
	}
	for _, name := range harness.S3Servers() {
		t.Run(name, func(t *testing.T) {
			env := slices.Concat(restorable(""), harness.StartS3(t, name).Env())
			b := harness.Start(t, harness.Options{Alone: true, Env: env})
			restoreSite(t, env, b)

			const wrongKey = "not-the-secret-key"
			refused := harness.Start(t, harness.Options{Alone: true, Env: append(env, "POLYLOG_TIER_SECRET_KEY="+wrongKey)})
			bodies := traffic.PublishAndHold(t, refused)
			admin.LoginSays(t, refused, "tier status", 1, "owner unknown", "0 B in 0 objects", "check tier.access_key and tier.secret_key")
			if n := len(client.FetchAll(t, refused, "kept")); n != len(bodies) {
				t.Errorf("%d of %d records are left", n, len(bodies))
			}
			for _, key := range []string{harness.S3AccessKey, harness.S3SecretKey, wrongKey} {
				if log := b.Log() + refused.Log(); strings.Contains(log, key) {
					t.Errorf("the log has the key %s:\n%s", key, log)
				}
			}
		})
	}
}

func TestCopiesOfABrokerOnlyReadItsBucket(t *testing.T) {
	t.Parallel()
	bucket := t.TempDir()
	env := restorable(bucket)
	b := harness.Start(t, harness.Options{Alone: true, Env: env})
	s, o := fillSite(t, b), admin.NewOperator(t, b).WithSettings(env)
	admin.LoginSays(t, b, "tier snapshot", 0)
	o.Follow("Make a backup")
	must(t, b.Stop())

	// The original has not run since this copy was made, so only its place tells the two apart.
	dir := filepath.Join(t.TempDir(), "copy")
	must(t, os.CopyFS(dir, os.DirFS(b.Dir)))
	copied := harness.Start(t, harness.Options{Alone: true, Dir: dir, Env: env})
	admin.LoginSays(t, copied, "tier status", 0, "owner not this broker", "has moved from the directory", "polylog tier adopt")
	admin.LoginSays(t, copied, "tier snapshot", 1, "does not own the bucket")
	s.expectAll(copied)
	must(t, client.ExpectText(admin.CallAPI(t, copied.HTTP, "GET overview", ""), "polylog tier adopt"))

	o.Follow("Restore a single node")
	admin.LoginSays(t, b, "tier status", 0, "owner not this broker", "another copy of this broker")
	objects, err := filepath.Glob(filepath.Join(bucket, "*", "objects", "*"))
	must(t, err)
	for _, name := range objects {
		must(t, os.Remove(name))
	}
	admin.LoginSays(t, b, "tier check", 1, `missing offsets 0 to`, `of "events" in vhost "/", partition 0`)
	admin.LoginSays(t, b, "tier adopt", 1, "the bucket lacks", "-force")
	admin.LoginSays(t, b, "tier adopt -replace", 1, "the bucket lacks", "-force")
	admin.LoginSays(t, b, "tier adopt -force", 0)

	// A broker that is started on an empty disk after the loss must not hide the lost one.
	empty := harness.Start(t, harness.Options{Alone: true, Env: env})
	admin.LoginSays(t, empty, "tier snapshot", 0)
	o.Fails(b, restoreCommand+".new", "choose one with -cluster-id")
}
