package readers

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/eclipse/paho.golang/paho"
	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl/plain"

	"github.com/polylog-broker/polylog/e2e/harness"
	"github.com/polylog-broker/polylog/e2e/internal/admin"
	"github.com/polylog-broker/polylog/e2e/internal/client"
	"github.com/polylog-broker/polylog/e2e/sim"
	"github.com/polylog-broker/polylog/logstore/seed"
)

// asAnn logs in as a user who may read one queue, and use the group of the same name.
var asAnn = kgo.SASL(plain.Auth{User: "ann", Pass: "sesame"}.AsMechanism())

// firstRequests return once the broker has answered a reader of a queue for the first time.
var firstRequests = map[string]func(t *testing.T, b *harness.Broker, queue string){
	"offsets": func(t *testing.T, b *harness.Broker, queue string) {
		c := client.Kafka(t, b, asAnn)
		defer c.Close()
		client.Await(t, "the end offset", func() error {
			offsets, err := kadm.NewClient(c).ListEndOffsets(t.Context(), queue)
			if err != nil {
				return err
			}
			return offsets.Error()
		})
	},
	"fetch": func(t *testing.T, b *harness.Broker, queue string) {
		c := client.Kafka(t, b, asAnn, kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{queue: {0: kgo.NewOffset().At(0)}}))
		defer c.Close()
		client.Must(t, c.PollFetches(t.Context()).Err())
	},
	"commit": func(t *testing.T, b *harness.Broker, queue string) {
		c := client.ClusterKafka(t, b, asAnn)
		defer c.Close()
		var offsets kadm.Offsets
		offsets.AddOffset(queue, 0, 0, -1)
		client.Await(t, "a commit", func() error { return kadm.NewClient(c).CommitAllOffsets(t.Context(), queue, offsets) })
	},
	"mqtt": func(t *testing.T, b *harness.Broker, queue string) {
		c := client.ConnectPaho(t, b, &paho.Connect{
			ClientID: queue, Username: "guest", UsernameFlag: true, Password: []byte("guest"), PasswordFlag: true,
		})
		_, err := c.Subscribe(t.Context(), &paho.Subscribe{Subscriptions: []paho.SubscribeOptions{{Topic: queue + "/#", QoS: 1}}})
		client.Must(t, err)
	},
}

// settlements prepare to settle a queue's only message, and return the function that does it.
var settlements = map[string]func(t *testing.T, ch *amqp.Channel, queue string) func() error{
	"ack": func(t *testing.T, ch *amqp.Channel, queue string) func() error {
		d := client.Get(t, ch, queue)
		return func() error { return d.Ack(false) }
	},
	"reject": func(t *testing.T, ch *amqp.Channel, queue string) func() error {
		d := client.Get(t, ch, queue)
		return func() error { return d.Reject(false) }
	},
}

// The worker's node hears nothing for a moment, so it settles the message as if there were no reader.
func TestAReadersFirstRequestProtectsItFromALaggingNode(t *testing.T) {
	t.Parallel()
	for _, s := range seed.Draw(2) {
		t.Run(fmt.Sprint(s), func(t *testing.T) {
			t.Parallel()
			sim.Only(t, s)
			h := &history{T: t, random: rand.New(rand.NewPCG(s, 0))}
			h.cluster = harness.StartCluster(t, harness.ClusterOptions{Apart: true, Env: []string{admin.SecretEnv}})
			admin.LoginSays(t, h.cluster.Nodes[0], "user add ann", 0)
			for _, request := range slices.Sorted(maps.Keys(firstRequests)) {
				for _, settlement := range slices.Sorted(maps.Keys(settlements)) {
					h.race(request+settlement, firstRequests[request], settlements[settlement])
				}
			}
		})
	}
}

func (h *history) race(queue string, request func(*testing.T, *harness.Broker, string), prepare func(*testing.T, *amqp.Channel, string) func() error) {
	order := h.random.Perm(len(h.cluster.Nodes))
	worker, reader := h.cluster.Nodes[order[0]], h.cluster.Nodes[order[1]]
	admin.LoginSays(h.T, reader, "permission allow-read ann "+queue, 0)
	admin.LoginSays(h.T, reader, "permission allow-read ann -group "+queue, 0)
	conn := client.DialAMQP(h, worker)
	ch := client.OpenChannel(h, conn)
	client.Declare(h, ch, queue, nil)
	client.PublishConfirmed(h, conn, queue, "m")
	settle := prepare(h.T, ch, queue)
	time.Sleep(time.Second) // every node has the message

	heal, err := h.cluster.Net.Deafen(order[0])
	client.Must(h, err)
	healed := make(chan error, 1)
	time.AfterFunc(500*time.Millisecond, func() { healed <- heal() })
	request(h.T, reader, queue)
	client.Must(h, settle())
	client.Must(h, <-healed)
	client.Must(h, conn.Close())

	if h.random.IntN(4) == 0 {
		h.restartLeader()
	}
	time.Sleep(2 * time.Second)
	admin.AwaitAPI(h.T, h.node(), "polylog/topics/%2F/"+queue, `"records":1`, `"ready":0`, `"unacknowledged":0`)
}
