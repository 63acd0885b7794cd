package e2e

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
	"github.com/polylog-broker/polylog/e2e/sim"
	"github.com/polylog-broker/polylog/logstore/seed"
)

// lostSite is a broker with something in each protocol, all of whose records are in the bucket.
type lostSite struct {
	t     *testing.T
	nodes []*harness.Broker
	sent  []string
}

// restorable returns the settings of a broker whose records leave its disk at once.
func restorable(bucket string) []string {
	return append(harness.EagerTiers(bucket), "POLYLOG_STORAGE_SEGMENT_BYTES=64KiB", httpSecretEnv)
}

// offlineDevice connects the MQTT session that a restore must bring back.
func offlineDevice(t *testing.T, b *harness.Broker, messages chan<- paho3.Message) (c paho3.Client, complete func(paho3.Token)) {
	complete = func(token paho3.Token) {
		t.Helper()
		arrival(t, token.Done())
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
	loginSays(t, b, "user add app", 0)
	device, complete := offlineDevice(t, b, nil)
	complete(device.Subscribe("fleet/#", 1, nil))
	device.Disconnect(uint(patience.Milliseconds()))
	conn := dialAMQP(t, b)
	ch := openChannel(t, conn)
	declare(t, ch, "jobs", nil)
	publishConfirmed(t, conn, "jobs", append([]string{"settled"}, s.sent...)...)
	must(t, get(t, ch, "jobs").Ack(false))
	must(t, conn.Close())
	createTopic(t, b, "events", 1)
	producer, sensor := kafkaClient(t, b, kgo.ProducerBatchCompression(kgo.NoCompression())), dialPaho(t, b, "other")
	for _, text := range s.sent {
		produce(t, producer, &kgo.Record{Topic: "events", Value: []byte(text)})
		sensor.publish(&paho.Publish{Topic: "fleet/7", QoS: 1, Payload: []byte(text)})
	}
	producer.Close()
	commandSays(t, b, "group reset billing events -to 7", 0)
	admin := kadm.NewClient(kafkaClient(t, b))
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
	loginSays(t, b, "tier snapshot", 0, "the bucket has a snapshot")
	loginSays(t, b, "tier check", 0, "the bucket is sound", "and the snapshot")
	loginSays(t, b, "tier status", 0, "owner this broker", "waiting 0 B")
	publishConfirmed(t, dialAMQP(t, b), "jobs", "after the snapshot")
	for _, b := range s.nodes {
		must(t, errors.Join(b.Kill(), os.RemoveAll(b.Dir), os.Mkdir(b.Dir, 0o700)))
	}
}

func (s *lostSite) expectAll(b *harness.Broker) {
	t := s.t
	loginSays(t, b, "user list", 0, "app")
	commandSays(t, b, "group show billing", 0, "0 7 20 13")
	messages := make(chan paho3.Message, len(s.sent))
	device, _ := offlineDevice(t, b, messages)
	defer device.Disconnect(0)
	records, ch := fetchAll(t, b, "events"), openChannel(t, dialAMQP(t, b))
	if n := ready(t, ch, "jobs"); n != len(s.sent) || len(records) != len(s.sent) {
		t.Fatalf("the queue has %d messages and the topic %d, want %d", n, len(records), len(s.sent))
	}
	jobs, err := ch.Consume("jobs", "", true, false, false, false, nil)
	must(t, err)
	for i, want := range s.sent {
		for protocol, got := range map[string][]byte{"AMQP": next(t, jobs).Body, "Kafka": records[i].Value, "MQTT": arrival(t, messages).Payload()} {
			if string(got) != want {
				t.Fatalf("%s has %.20q in place of message %d", protocol, got, i)
			}
		}
	}
}

// withSettings gives the operator a configuration file with the tier.* variables of env.
func (o *operator) withSettings(env []string) *operator {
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
	must(o.t, os.WriteFile(o.settings, []byte(text), 0o600))
	return o
}

const restoreCommand = "polylog tier restore -config /etc/polylog/polylog.yaml /var/lib/polylog"

func restoreSite(t *testing.T, env []string, nodes ...*harness.Broker) {
	s, o := fillSite(t, nodes...), newOperator(t, nodes...).withSettings(env)
	o.fails(nodes[0], restoreCommand, "is not empty")
	s.loseAllDisks()
	o.follow("Restore from the bucket")
	s.expectAll(nodes[0])
	wantFreshSchemaID(t, nodes[0], 1) // the lost disks might have had a first schema
	loginSays(t, nodes[0], "tier snapshot", 0)
	loginSays(t, nodes[0], "tier status", 0, "owner this broker")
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
			bodies := publishAndHold(t, refused)
			loginSays(t, refused, "tier status", 1, "owner unknown", "0 B in 0 objects", "check tier.access_key and tier.secret_key")
			if n := len(fetchAll(t, refused, "kept")); n != len(bodies) {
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
	s, o := fillSite(t, b), newOperator(t, b).withSettings(env)
	loginSays(t, b, "tier snapshot", 0)
	o.follow("Make a backup")
	must(t, b.Stop())

	// The original has not run since this copy was made, so only its place tells the two apart.
	dir := filepath.Join(t.TempDir(), "copy")
	must(t, os.CopyFS(dir, os.DirFS(b.Dir)))
	copied := harness.Start(t, harness.Options{Alone: true, Dir: dir, Env: env})
	loginSays(t, copied, "tier status", 0, "owner not this broker", "is now in the directory", "polylog tier adopt")
	loginSays(t, copied, "tier snapshot", 1, "does not own the bucket")
	s.expectAll(copied)
	must(t, expectText(callAPI(t, copied.HTTP, "GET overview", ""), "polylog tier adopt"))

	o.follow("Restore a single node")
	loginSays(t, b, "tier status", 0, "owner not this broker", "another copy of its log")
	objects, err := filepath.Glob(filepath.Join(bucket, "*", "objects", "*"))
	must(t, err)
	for _, name := range objects {
		must(t, os.Remove(name))
	}
	loginSays(t, b, "tier check", 1, `missing offsets 0 to`, `of "events" in vhost "/", partition 0`)
	loginSays(t, b, "tier adopt", 1, "the bucket lacks", "-force")
	loginSays(t, b, "tier adopt -force", 0)

	// A broker that is started on an empty disk after the loss must not hide the lost one.
	empty := harness.Start(t, harness.Options{Alone: true, Env: env})
	loginSays(t, empty, "tier snapshot", 0)
	o.fails(b, restoreCommand+".new", "choose one with -cluster-id")
}
