package oracle

import (
	"errors"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/polylog-broker/polylog/e2e/internal/client"
)

// fromRabbitMQ migrates a worker that also publishes events, which links take to a partner.
func (d *deployment) fromRabbitMQ(old *rabbitSide) {
	type object = map[string]any
	t, own, partner, queue := d.t, d.name+"-own", d.name+"-partner", d.name+"-jobs"
	put := func(path string, body object) {
		_, err := old.api(http.MethodPut, path, body)
		must(t, err)
	}
	permit := func(vhost string) {
		put("permissions/"+vhost+"/"+d.name, object{"configure": allNames, "write": allNames, "read": allNames})
	}
	open := func(address, vhost string) (*amqp.Connection, *amqp.Channel) {
		conn, err := amqp.Dial("amqp://guest:guest@" + address + "/" + vhost)
		must(t, err)
		t.Cleanup(func() { conn.Close() }) // it may be closed already
		return conn, client.OpenChannel(t, conn)
	}
	subscribe := func(address, vhost, exchange, queue string) <-chan amqp.Delivery {
		_, ch := open(address, vhost)
		client.Declare(t, ch, queue, nil)
		must(t, ch.QueueBind(queue, queue, exchange, false, nil))
		deliveries, err := ch.Consume(queue, "", true, false, false, false, nil)
		must(t, err)
		return deliveries
	}
	publishBriefly := func(address, exchange, key, body string) {
		conn, ch := open(address, own)
		must(t, ch.Confirm(false))
		confirm, err := ch.PublishWithDeferredConfirm(exchange, key, false, false, amqp.Publishing{DeliveryMode: amqp.Persistent, Body: []byte(body)})
		if err != nil || !confirm.Wait() {
			t.Fatal("a message is not confirmed:", err)
		}
		must(t, conn.Close())
	}
	put("users/"+d.name, object{"password": "guest", "tags": "administrator"})
	put("vhosts/"+own, object{})
	put("vhosts/"+partner, object{})
	put("queues/"+own+"/"+queue, object{"durable": true})
	permit(partner)
	if d.draws("a missing permission") {
		d.on("give it all permissions", func() { permit(own) })
	} else {
		permit(own)
	}
	if d.draws("an equal name in another vhost") {
		put("queues/"+partner+"/"+queue, object{"durable": true})
	}
	shovel := object{"src-uri": "amqp:///" + own, "src-exchange": "amq.topic", "src-exchange-key": "inbox", "dest-uri": "amqp:///" + partner}
	if !d.draws("a shovel without a destination") {
		shovel["dest-exchange"] = "amq.topic"
	}
	put("parameters/shovel/"+own+"/out", object{"value": shovel})
	d.on("give it a dest-exchange", func() {
		shovel["dest-exchange"] = "amq.topic"
		put("parameters/shovel/"+own+"/out", object{"value": shovel})
	})
	inboxes := map[string]<-chan amqp.Delivery{"amq.topic": subscribe(old.amqp[0], partner, "amq.topic", "inbox")}
	keys := map[string]string{"amq.topic": "inbox", "amq.direct": "federated"}
	if d.draws("federation between the source's vhosts") {
		// The name is unique, because RabbitMQ restarts the links of all vhosts' upstreams of that name.
		put("parameters/federation-upstream/"+partner+"/"+own, object{"value": object{"uri": "amqp:///" + own}})
		put("policies/"+partner+"/federate", object{"pattern": "^amq.direct$", "apply-to": "exchanges", "definition": object{"federation-upstream": own}})
		inboxes["amq.direct"] = subscribe(old.amqp[0], partner, "amq.direct", "federated")
	}
	for _, exchange := range slices.Sorted(maps.Keys(inboxes)) {
		d.await("the source's link", func() error {
			publishBriefly(old.amqp[0], exchange, keys[exchange], "probe")
			select {
			case <-inboxes[exchange]:
				return nil
			case <-time.After(time.Second):
				return errors.New("it forwards nothing from " + exchange)
			}
		})
	}
	pending := map[string]bool{}
	publishJob := func() {
		body := fmt.Sprint(len(pending))
		publishBriefly(old.amqp[0], "", queue, body)
		pending[body] = true
	}
	if d.draws("a publisher that connects for each message") {
		d.meanwhile = publishJob
	}
	d.followExcluding(fmt.Sprintf("import rabbitmq http://%s:guest@%s -vhosts %[1]s-.* -follow -both", d.name, old.http), "-except-queues", queue)
	defer d.kill()

	d.pass("-queue " + queue)
	for _, exchange := range slices.Sorted(maps.Keys(inboxes)) {
		publishBriefly(d.node.AMQP, exchange, keys[exchange], "event")
		for body := ""; body != "event"; {
			body = string(client.Next(t, inboxes[exchange]).Body)
		}
	}
	jobs := subscribe(d.node.AMQP, own, "amq.topic", queue)
	publishJob()
	d.await("the status to name the publisher", func() error {
		if table, _ := d.run("import status -vhost "+own, nil); !strings.Contains(table, "last published at the source") {
			time.Sleep(time.Second)
			return errors.New(table)
		}
		return nil
	})
	for len(pending) > 0 {
		delete(pending, string(client.Next(t, jobs).Body))
	}
}
