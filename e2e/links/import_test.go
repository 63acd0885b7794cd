package links

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/polylog-broker/polylog/e2e/internal/admin"
	"github.com/polylog-broker/polylog/e2e/sim"
)

func TestAnImportStartsNoLink(t *testing.T) {
	t.Parallel()
	sim.Test(t)
	old, here := start(t), start(t)
	old.declare("kept", nil)
	for _, name := range []string{"stays", "moves"} {
		old.shovel(name, `"src-exchange":"amq.fanout","dest-queue":"`+name+`"`)
	}
	old.shovel("once", `"src-queue":"empty","dest-queue":"stays","src-delete-after":5`)
	old.awaitCount(running, 3)
	here.api("POST definitions?links=paused", `{"parameters":[{"vhost":"/","component":"bridge","name":"up",
		"value":{"uri":"mqtt://`+old.b.MQTT+`","topics":[{"filter":"s/#"}]}}]}`)
	line := fmt.Sprintf("import rabbitmq http://%s -queues kept", old.http)
	admin.LoginSays(t, here.b, line, 0)
	admin.LoginSays(t, here.b, "link list", 0, "queue moves in / paused", "queue stays in / paused", "it was imported")
	old.api("DELETE shovels/vhost/%2F/moves", ``)
	old.api("DELETE shovels/vhost/%2F/once", ``)
	awaitWithout(old, "queues?columns=name", "shovel.moves.")
	admin.LoginSays(t, here.b, line+" -finish", 1, "left: the shovel 'moves' in vhost '/': it is paused here", "the shovel 'stays' in vhost '/' stays paused")
	here.awaitCount("it was imported", 3)
	admin.LoginSays(t, here.b, "link resume moves", 0)
	admin.LoginSays(t, here.b, line+" -finish", 0)
	await(t, "the links", func() error {
		return admin.CheckLogin(t, here.b, "link list", 0, "queue moves in / running", "queue empty in / queue stays in / paused", "fanout in / queue stays in / paused")
	})
	here.awaitCount("it was imported", 2) // the shovel that stays, and the bridge
}

func TestAnImportWarnsOfLinksThatAllowNoGap(t *testing.T) {
	t.Parallel()
	sim.Only(t, 1)
	old, here := start(t), start(t)
	old.api("PUT queues/%2F/events", `{"durable":true,"arguments":{"x-queue-type":"stream"}}`)
	old.shovel("fan", `"src-exchange":"amq.fanout","dest-queue":"out"`)
	old.shovel("log", `"src-queue":"events","dest-queue":"out"`)
	old.api("PUT policies/%2F/north", `{"pattern":"^ev","apply-to":"exchanges","definition":{"federation-upstream":"north"}}`)
	old.awaitCount(running, 2)
	admin.LoginSays(t, here.b, "import rabbitmq http://"+old.http+" -queues out", 0, "from-rabbitmq.md",
		"'fan' in vhost '/' reads an exchange", "'log' in vhost '/' reads a stream", "'north' in vhost '/' federates the exchanges that match '^ev'")
}

func TestMosquittosConnectionsBecomeBridges(t *testing.T) {
	t.Parallel()
	sim.Test(t)
	there := start(t)
	here := start(t, there.b.MQTT)
	file := filepath.Join(t.TempDir(), "mosquitto.conf")
	must(t, os.WriteFile(file, fmt.Appendf(nil, "connection up\naddress %s\ntopic # out 1 s/ site/\nconnection keys\naddress h\ntopic a\nbridge_psk 00\n", there.b.MQTT), 0o600))
	admin.LoginSays(t, here.b, "import mosquitto -config "+file, 1, "pre-shared keys", `remotes: [{address: "`+there.b.MQTT, "bridges 2 1")
	admin.LoginSays(t, here.b, "link resume up", 0)
	here.awaitLinks(running)
	centre := connect(t, there.b.MQTT, "site/#")
	connect(t, here.b.MQTT, "unused").say("s/a", "1")
	centre.hears("site/a=1")
}
