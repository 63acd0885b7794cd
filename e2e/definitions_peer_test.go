package e2e

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/polylog-broker/polylog/e2e/harness"
	"github.com/polylog-broker/polylog/e2e/internal/admin"
	"github.com/polylog-broker/polylog/e2e/internal/client"
	"github.com/polylog-broker/polylog/logstore/seed"
)

// shopSetup are the calls with which an operator sets a RabbitMQ up.
var shopSetup = [][2]string{
	{"PUT vhosts/shop", `{"description":"the shop"}`},
	{"PUT users/app", `{"password":"sésame","tags":"management"}`},
	{"PUT permissions/shop/app", `{"configure":"^(?!amq\\.).*","write":".*","read":".*"}`},
	{"PUT topic-permissions/shop/app", `{"exchange":"orders","write":"^order","read":".*"}`},
	{"PUT user-limits/app/max-channels", `{"value":50}`},
	{"PUT vhost-limits/shop/max-queues", `{"value":20}`},
	{"PUT global-parameters/owner", `{"value":{"team":"shop"}}`},
	{"PUT policies/shop/jobs", `{"pattern":"^jobs","apply-to":"queues","definition":{"max-length":5,"dead-letter-exchange":"dead"}}`},
	{"PUT policies/shop/quorum", `{"pattern":"^jobs","priority":1,"definition":{"delivery-limit":3,"dead-letter-exchange":"dead"}}`},
	{"PUT policies/shop/lost", `{"pattern":"^orders$","apply-to":"exchanges","definition":{"alternate-exchange":"dead"}}`},
	{"PUT policies/shop/history", `{"pattern":".*","priority":-1,"definition":{"max-age":"7D"}}`},
	{"PUT operator-policies/shop/short", `{"pattern":"^jobs$","apply-to":"queues","definition":{"max-length":1}}`},
	{"PUT exchanges/shop/orders", `{"type":"topic","durable":true}`},
	{"PUT exchanges/shop/dead", `{"type":"fanout","durable":true}`},
	{"PUT queues/shop/jobs", `{"durable":true,"arguments":{"x-message-ttl":600000}}`},
	{"PUT queues/shop/jobs.safe", `{"durable":true,"arguments":{"x-queue-type":"quorum"}}`},
	{"PUT queues/shop/history", `{"durable":true,"arguments":{"x-queue-type":"stream"}}`},
	{"PUT queues/shop/dead", `{"durable":true}`},
	{"POST bindings/shop/e/orders/q/jobs", `{"routing_key":"order.new.#"}`},
	{"POST bindings/shop/e/dead/q/dead", `{}`},
}

// The same application runs on RabbitMQ, on Polylog with RabbitMQ's export, and on RabbitMQ with
// Polylog's export.
func TestDefinitionsComeFromRabbitMQAndGoBack(t *testing.T) {
	seed.Soak(t)
	port, err := harness.FreePort()
	must(t, err)
	rabbit, err := harness.LaunchRabbitMQ("management.tcp.ip = 127.0.0.1", fmt.Sprint("management.tcp.port = ", port))
	must(t, err)
	defer rabbit.Close()
	api := fmt.Sprint("127.0.0.1:", port)
	for _, call := range shopSetup {
		admin.CallAPI(t, api, call[0], call[1])
	}
	runShop(t, rabbit.Address)
	original, policies := admin.CallAPI(t, api, "GET definitions", ``), policiesOfQueues(t, api)

	b := harness.Start(t, harness.Options{Alone: true})
	t.Logf("the export of RabbitMQ %s gives %s", rabbit.Version, admin.CallAPI(t, b.HTTP, "POST definitions", original))
	runShop(t, b.AMQP)
	if ours := policiesOfQueues(t, b.HTTP); ours != policies {
		t.Errorf("the queues have\n%s\nand in RabbitMQ\n%s", ours, policies)
	}

	for _, request := range []string{"DELETE vhosts/shop", "DELETE users/app", "DELETE global-parameters/owner"} {
		admin.CallAPI(t, api, request, ``)
	}
	admin.CallAPI(t, api, "POST definitions", admin.CallAPI(t, b.HTTP, "GET definitions", ``))
	runShop(t, rabbit.Address)
	before, after := definitionEntries(t, original), definitionEntries(t, admin.CallAPI(t, api, "GET definitions", ``))
	if !slices.Equal(before, after) {
		t.Errorf("RabbitMQ had\n%s\nand has now\n%s", strings.Join(before, "\n"), strings.Join(after, "\n"))
	}
}

// runShop logs in with the old password, declares a queue again, and meets the policies.
func runShop(t *testing.T, address string) {
	t.Helper()
	conn, err := amqp.Dial("amqp://app:s%C3%A9same@" + address + "/shop")
	must(t, err)
	defer conn.Close()
	ch := client.OpenChannel(t, conn)
	client.Declare(t, ch, "jobs", amqp.Table{"x-message-ttl": 600_000})
	for _, key := range []string{"order.new.1", "order.new.2", "order.unknown"} {
		must(t, ch.Publish("orders", key, false, false, amqp.Publishing{Body: []byte(key)}))
	}
	await(t, "a dead letter and an unroutable message", func() error { return client.ExpectText(fmt.Sprint(client.Ready(t, ch, "dead")), "2") })
	if d := client.Get(t, ch, "jobs"); string(d.Body) != "order.new.2" {
		t.Errorf("the queue has kept %q", d.Body)
	}
}

// policiesOfQueues returns the policies of the shop's queues. RabbitMQ shows them at once only
// without its statistics.
func policiesOfQueues(t *testing.T, api string) string {
	var queues []struct {
		Name, Policy string
		Operator     string `json:"operator_policy"`
	}
	must(t, json.Unmarshal([]byte(admin.CallAPI(t, api, "GET queues/shop?disable_stats=true", ``)), &queues))
	return fmt.Sprint(queues)
}

// definitionEntries returns the entries of a file's lists, sorted. The type classic is left out,
// because only Polylog's export always names it.
func definitionEntries(t *testing.T, text string) (all []string) {
	var file map[string]any
	must(t, json.Unmarshal([]byte(text), &file))
	for name, value := range file {
		entries, _ := value.([]any)
		for _, entry := range entries {
			if arguments, _ := entry.(map[string]any)["arguments"].(map[string]any); arguments["x-queue-type"] == "classic" {
				delete(arguments, "x-queue-type")
			}
			all = append(all, fmt.Sprint(name, entry))
		}
	}
	slices.Sort(all)
	return all
}
