package e2e

import (
	"fmt"
	"net"
	"testing"

	"github.com/eclipse/paho.golang/paho"
	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/polylog-broker/polylog/e2e/harness"
	"github.com/polylog-broker/polylog/e2e/internal/client"
)

// orders returns every order of some steps.
func orders(steps ...string) (all [][]string) {
	if len(steps) < 2 {
		return [][]string{steps}
	}
	for _, rest := range orders(steps[1:]...) {
		for i := range len(rest) + 1 {
			all = append(all, append(append(rest[:i:i], steps[0]), rest[i:]...))
		}
	}
	return all
}

// A device with rights on amq.topic and a team with rights on its names get the same in every order
// of their creation and of the names' first use. Anonymous clients get nothing.
func TestNoOrderOfUsersAndNamesGrantsAnything(t *testing.T) {
	t.Parallel()
	b := harness.Start(t, harness.Options{Alone: true})
	for i, order := range orders("device", "queue", "topic", "record") {
		t.Run(fmt.Sprint(order), func(t *testing.T) {
			vhost, users := fmt.Sprint("v", i), map[string]*prober{}
			admin := &prober{t: t, b: b, vhost: vhost, user: "guest", password: "guest"}
			apiStep("PUT", "vhosts/%s", "").do(admin)
			user := func(name, configure, use string) *prober { // is created at its first step
				if users[name] == nil {
					apiStep("PUT", "users/"+name+"-%s", `{"password":"sesame","tags":""}`).do(admin)
					apiStep("PUT", "permissions/%[1]s/"+name+"-%[1]s", fmt.Sprintf(`{"configure":%q,"write":%q,"read":%[2]q}`, configure, use)).do(admin)
					users[name] = newProber(t, b, vhost, name+"-"+vhost, "sesame")
				}
				return users[name]
			}
			names := []string{"pay-jobs", "pay-events", "pay-salaries"}
			for _, step := range order {
				if step == "device" {
					for _, name := range names {
						user("device", "", `^amq\.topic$`).publishesByMQTT(name + "/x")
					}
					continue
				}
				switch team := user("team", "^pay", "^pay"); step {
				case "queue":
					team.byAMQP(func(ch *amqp.Channel) error {
						_, err := ch.QueueDeclare(names[0], true, false, false, false, nil)
						must(t, err)
						return nil
					})
				case "topic":
					_, err := kadm.NewClient(team.kafka).CreateTopic(t.Context(), 1, 1, nil, names[1])
					must(t, err)
				case "record": // a producer's metadata request creates the topic
					team.ask(&kmsg.MetadataRequest{AllowAutoTopicCreation: true, Topics: []kmsg.MetadataRequestTopic{{Topic: &names[2]}}})
				}
			}
			for _, name := range names {
				ends, err := kadm.NewClient(users["team"].kafka).ListEndOffsets(t.Context(), name)
				if must(t, err); ends.Error() != nil || ends[name][0].Offset != 0 {
					t.Errorf("%s is not empty: %v", name, ends)
				}
				if users["device"].publishesByMQTT(name+"/x") || users["device"].subscribes(name+"/#") {
					t.Errorf("the device may use %s", name)
				}
			}
			conn, err := net.Dial("tcp", b.MQTT)
			must(t, err)
			defer conn.Close()
			if _, err := paho.NewClient(paho.ClientConfig{Conn: conn}).Connect(t.Context(), &paho.Connect{CleanStart: true}); err == nil {
				t.Error("an anonymous MQTT client connects")
			}
		})
	}
	if client.Kafka(t, b).Ping(t.Context()) == nil {
		t.Error("an anonymous Kafka client is served")
	}
}
