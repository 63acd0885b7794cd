package topic

import (
	"context"
	"errors"
	"strconv"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/viewlayer/message"
)

// A device could open an application's topic to all devices by publishing to its name first. The
// application's create request therefore adopts the topic, which then has the same permissions as
// if it had been created first. Topics from before revision 4 are exempt: applications have long
// been told that those exist, and adopting them would lock the devices out
// (docs/internals/decisions/0122-taking-away-never-gives.md).

// adoptableKey holds the time in Unix milliseconds from which MQTT's topics are not exempt.
const adoptableKey = "adoptable-since"

// noteAdoptable stores adoptableKey if it is missing. It is called before MQTT creates a topic.
func (c *Catalog) noteAdoptable(ctx context.Context) error {
	if _, noted := c.store.Get(adoptableKey); noted {
		return nil
	}
	_, err := c.store.Commit(ctx, logstore.Txn{
		If: []logstore.Condition{logstore.KeyAbsent(adoptableKey)},
		Do: []logstore.Op{logstore.Put(adoptableKey, strconv.AppendInt(nil, c.now().UnixMilli(), 10))},
	})
	if errors.Is(err, logstore.ErrConflict) {
		return nil
	}
	return err
}

// YieldsToCreation reports whether CreateOrAdopt would adopt or replace the topic. Setting
// mqtt.topic reserves a topic for devices.
func (c *Catalog) YieldsToCreation(t *Topic) bool {
	if t.IsDeletedQueue() {
		return c.IsUnread(t)
	}
	if _, isSet := t.Config[ConfigMQTT]; isSet || t.Implicit != ImplicitMQTT || t.Name == message.OtherTopic {
		return false
	}
	raw, _ := c.store.Get(adoptableKey)
	since, err := strconv.ParseInt(string(raw), 10, 64)
	return err == nil && t.Created >= since
}

// CreateOrAdopt is like Create, for clients that take an *ExistsError to mean that they created the
// topic earlier. It adopts a topic that only an MQTT publish has created, unless allow returns an
// error.
func (c *Catalog) CreateOrAdopt(ctx context.Context, s Spec, allow func(*Topic) error) (*Topic, error) {
	for {
		t, err := c.Create(ctx, s)
		exists, ok := errors.AsType[*ExistsError](err)
		if !ok || s.Implicit != Explicit || !c.YieldsToCreation(exists.Topic) {
			return t, err
		}
		if exists.Topic.IsDeletedQueue() {
			if err := c.Delete(ctx, exists.Topic, exists.Topic.Unchanged()); err != nil && !isDropped(err) && !errors.Is(err, logstore.ErrConflict) {
				return nil, err
			}
			continue
		}
		if err := allow(exists.Topic); err != nil {
			return nil, err
		}
		if t, err = c.Adopt(ctx, exists.Topic, s); !errors.Is(err, logstore.ErrConflict) {
			return t, err
		}
	}
}

// noteDeviceMessages reports the messages from MQTT clients that an adoption takes over. Those
// clients would have needed a permission on the adopted topic.
func (c *Catalog) noteDeviceMessages(was, adopted *Topic) {
	if !was.IsMQTT() || adopted.IsMQTT() {
		return
	}
	for _, sh := range was.Shards {
		live, _ := c.store.Live(sh) // a deleted topic counts as empty
		c.NoteIncident(IncidentDeviceMessages, was.Namespace, was.Name, live, nil)
	}
}

// IsSharedWithDevices reports whether an MQTT publish has created the topic, clients of another
// protocol use it, and mqtt.topic is not set to allow or deny access for devices.
func (t *Topic) IsSharedWithDevices() bool {
	_, isChosen := t.Config[ConfigMQTT]
	return t.Implicit == ImplicitMQTT && t.isPermanent() && !isChosen && t.Name != message.OtherTopic
}
