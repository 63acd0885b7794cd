package imports_test

import (
	"fmt"
	"testing"

	"github.com/eclipse/paho.golang/paho"

	"github.com/polylog-broker/polylog/e2e/harness"
	"github.com/polylog-broker/polylog/e2e/internal/client"
)

func TestImportFromMosquittoCopiesRetainedMessagesAndFiles(t *testing.T) {
	t.Parallel()
	importFromMosquitto(t, harness.Start(t, harness.Options{Alone: true}).MQTT, harness.Start(t, harness.Options{}), 50)
}

// importFromMosquitto imports n retained messages and one that has all properties.
func importFromMosquitto(t *testing.T, address string, b *harness.Broker, n int) {
	there := client.DialPaho(t, &harness.Broker{MQTT: address}, "nothing")
	for i := range n {
		there.Send(&paho.Publish{Topic: fmt.Sprint("fleet/", i), Payload: make([]byte, 1+i%5000), QoS: byte(i % 3), Retain: true})
	}
	there.Send(&paho.Publish{Topic: "dev/pump/rpm", Payload: []byte("900"), QoS: 2, Retain: true, Properties: &paho.PublishProperties{
		ContentType: "text/plain", ResponseTopic: "back", CorrelationData: []byte("c"), MessageExpiry: new(uint32(3600)),
		User: paho.UserProperties{{Key: "a", Value: "1"}, {Key: "a", Value: "2"}},
	}})
	line, acl := "mosquitto mqtt://"+address, fileWith(t, "pattern readwrite dev/%u/#\ntopic read #\n")
	all := fmt.Sprintf("%s -passwords %s -acl %s", line, fileWith(t, client.MosquittoPasswords), acl)
	count := fmt.Sprint(n + 1)
	if n >= 1000 {
		count = count[:len(count)-3] + "," + count[len(count)-3:]
	}
	importSays(t, b, "mosquitto", 1, "give a URL")
	importSays(t, b, line+" -passwords "+acl, 1, "the password file", "line 1")
	importSays(t, b, "mosquitto mqtt://me:"+sourcePassword+"@"+b.AMQP, 1, "connecting to")
	importSays(t, b, all+" -dry-run -filter dev/#", 0, "retained messages 1 0 rules 2 0 users 2 0", "nothing has changed")
	importSays(t, b, all, 0, "retained messages "+count+" "+count+" rules 2 2 users 2 2")
	must(t, b.Kill())
	must(t, b.Start())
	client.DialPaho(t, b, "dev/#").Expect("dev/pump/rpm|900|2|text/plain|back|c|[{a 1} {a 2}]|true")
	client.DialPaho(t, b, "fleet/1").Expect("fleet/1|\x00\x00|1||||[]|false")
}
