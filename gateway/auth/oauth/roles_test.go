package oauth

import (
	"strings"
	"testing"
	"time"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/vfs"
	"github.com/polylog-broker/polylog/viewlayer/access"
)

func TestNameVariablesMatchOneMQTTLevel(t *testing.T) {
	t.Parallel()
	must := func(_ any, err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	store, err := logstore.Open(logstore.Options{Dir: "log", FS: vfs.NewMem(), SegmentBytes: 1 << 20})
	must(nil, err)
	defer store.Close()
	table, err := access.Open(access.Options{Store: store, Vhosts: []string{"/"}, Now: time.Now, AfterFunc: time.AfterFunc})
	must(nil, err)
	names := []string{"pump", "Pump", "pump.north", "pump/north", "pump@north.example", "pump.north/1"}
	for _, name := range names {
		must(table.SetUser(t.Context(), "", name, func(*access.User, bool) error { return nil }))
		must(table.SetPermission(t.Context(), "", access.Permission{User: name, Vhost: "/", Write: ".*", Read: ".*"}))
		must(table.SetTopicPermission(t.Context(), "", access.TopicPermission{
			User: name, Vhost: "/", Exchange: access.MQTTExchange, Write: `^d\.{username}\.`, Read: `^d\.{client_id}\.`,
		}))
		must(table.SetTopicPermission(t.Context(), "", access.TopicPermission{User: name, Vhost: "/", Exchange: "other", Write: `^d\.{username}\.`}))
		token, err := RoleGrants(map[string][]string{"role": {"write:*/*/d.{username}.*", "read:*/*/d.{sub}.*"}})(name, []string{"role"})
		must(nil, err)
		for _, id := range []access.Identity{{Name: name}, {Name: access.TokenPrefix + name, Token: token}} {
			p := table.Principal(id, "/", name)
			for _, other := range names {
				owner, _, _ := strings.Cut(other, "/")
				subscribes, _ := p.MayMQTTSubscribe("d/" + other + "/#")
				if publishes := p.AllowMQTTPublish([]byte("d/"+other+"/x")) == nil; publishes != (owner == name) || subscribes != publishes {
					t.Errorf("%s under d/%s: publishes %v, subscribes %v", id.Name, other, publishes, subscribes)
				}
			}
			// AMQP keeps RabbitMQ's form, unless that is the MQTT level of a name with a dot.
			if got := p.MayUseKey(access.Publish, access.MQTTExchange, "d."+name+".x"); got == strings.Contains(name, "/") {
				t.Errorf("%s under its name on %s: publishes %v", id.Name, access.MQTTExchange, got)
			}
			if name != "pump.north" && p.MayUseKey(access.Read, access.MQTTExchange, "d.pump/north.#") {
				t.Errorf("%s can bind to the MQTT topics of pump.north", id.Name)
			}
			must(nil, p.AllowKey(access.Publish, "other", "d."+name+".x"))
		}
	}
}
