package topic

import (
	"testing"
	"time"
)

func TestWhichTopicsAreMQTTs(t *testing.T) {
	t.Parallel()
	c := openCatalog(openStore(t), time.Now)
	for _, want := range []struct {
		spec                Spec
		adopt, mqtt, closed bool
	}{
		{spec: Spec{Name: "published", Implicit: ImplicitMQTT}, mqtt: true},
		{spec: Spec{Name: "adopted", Implicit: ImplicitMQTT}, adopt: true},
		{spec: Spec{Name: "kept", Implicit: ImplicitMQTT, Config: map[string]string{ConfigMQTT: "true"}}, adopt: true, mqtt: true},
		{spec: Spec{Name: "mqtt.other"}, mqtt: true},
		{spec: Spec{Name: "mqtt.from-amqp"}, mqtt: true},
		{spec: Spec{Name: "marked", Config: map[string]string{ConfigMQTT: "TRUE"}}, mqtt: true},
		{spec: Spec{Name: "closed", Implicit: ImplicitMQTT, Config: map[string]string{ConfigMQTT: "false"}}, adopt: true, closed: true},
		{spec: Spec{Name: "created"}},
		{spec: Spec{Name: "asked-for", Implicit: ImplicitKafka}, adopt: true},
	} {
		want.spec.Partitions, want.spec.AckPolicy = 1, Retain
		got, err := c.Create(t.Context(), want.spec)
		if err == nil && want.adopt {
			got, err = c.Adopt(t.Context(), got, Spec{Name: got.Name, Partitions: 1})
		}
		if err != nil {
			t.Fatal(err)
		}
		if got.IsMQTT() != want.mqtt || got.IsClosedToMQTT() != want.closed {
			t.Errorf("topic %s: IsMQTT %v, IsClosedToMQTT %v", got.Name, got.IsMQTT(), got.IsClosedToMQTT())
		}
	}
}
