package topic

import (
	"errors"
	"testing"
	"time"

	"github.com/polylog-broker/polylog/logstore"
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

func TestACreationAdoptsOnlyWhatDevicesHaveLatelyCreated(t *testing.T) {
	t.Parallel()
	now := time.UnixMilli(1000)
	c := openCatalog(openStore(t), func() time.Time { return now })
	byDevice := func(name string, config map[string]string) {
		spec := Spec{Name: name, Partitions: 1, AckPolicy: Retain, Implicit: ImplicitMQTT, Config: config}
		if _, err := c.Create(t.Context(), spec); err != nil {
			t.Fatal(err)
		}
	}
	byDevice("earlier", nil)
	// An earlier release has not written the key.
	if _, err := c.store.Commit(t.Context(), logstore.Txn{Do: []logstore.Op{logstore.Remove(adoptableKey)}}); err != nil {
		t.Fatal(err)
	}
	now = now.Add(time.Hour)
	byDevice("new", nil)
	byDevice("kept", map[string]string{ConfigMQTT: "true"})
	byDevice("mqtt.other", nil)
	allow := func(*Topic) error { return nil }
	for name, adopted := range map[string]bool{"earlier": false, "new": true, "kept": false, "mqtt.other": false} {
		spec := Spec{Name: name, Partitions: 3, AckPolicy: Retain}
		got, err := c.CreateOrAdopt(t.Context(), spec, allow)
		if adopted && (err != nil || got.IsMQTT() || len(got.Shards) != 3) {
			t.Errorf("topic %s was not adopted: %+v, %v", name, got, err)
		}
		if adopted {
			_, err = c.CreateOrAdopt(t.Context(), spec, allow)
		}
		if !errors.As(err, new(*ExistsError)) {
			t.Errorf("creating topic %s again: %v", name, err)
		}
	}
}
