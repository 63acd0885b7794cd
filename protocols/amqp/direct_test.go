package amqp

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	client "github.com/rabbitmq/amqp091-go"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/bucket/buckettest"
	"github.com/polylog-broker/polylog/logstore/vfs"
	"github.com/polylog-broker/polylog/viewlayer/queue"
)

func TestOnlyItsOwnChannelAndLaterRequestsWaitForAnUpload(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		b := newNode(t, logstore.Options{FS: vfs.NewMem(), Bucket: buckettest.NewMemory()}, queue.Options{Node: "n1"})
		uploads := make(chan struct{})
		b.store.StartPacking(logstore.Packing{Permit: func(context.Context) (string, logstore.Condition, error) {
			<-uploads
			return "packs/1/", logstore.KeyAbsent("closed"), nil
		}})
		conn := b.dial()
		channel := func() timedQueue {
			ch, err := conn.Channel()
			q := timedQueue{Channel: ch, t: t, b: b}
			q.check(err)
			q.check(q.Confirm(false))
			return q
		}
		send := func(q timedQueue, to, body string) *client.DeferredConfirmation {
			confirm, err := q.PublishWithDeferredConfirm("", to, false, false, client.Publishing{Body: []byte(body)})
			q.check(err)
			return confirm
		}
		clicks, orders := channel(), channel()
		clicks.declareWith("clicks", client.Table{"x-remote-write": "direct"})
		orders.declareWith("orders", nil)

		send(clicks, "orders", "before")
		large, behind := send(clicks, "clicks", string(make([]byte, 5000))), send(clicks, "orders", "behind")
		if !send(orders, "orders", "other").Wait() {
			t.Error("the other channel's message is refused")
		}
		counted := make(chan int, 1)
		go func() {
			q, _ := orders.QueueDeclarePassive("clicks", true, false, false, false, nil)
			counted <- q.Messages
		}()
		time.Sleep(time.Second)
		if large.Acked() || behind.Acked() || len(counted) > 0 {
			t.Error("a confirm of the channel, or a later request, has overtaken the upload")
		}
		close(uploads)
		if !large.Wait() || !behind.Wait() || <-counted != 1 || b.store.PackStats().FallbackBytes > 0 {
			t.Errorf("the upload has not stored the message: %+v", b.store.PackStats())
		}
		send(clicks, "orders", "last").Wait()
		orders.takeAll("orders", "before", "other", "behind", "last")
	})
}
