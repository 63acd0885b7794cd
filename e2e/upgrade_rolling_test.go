package e2e

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/polylog-broker/polylog/e2e/harness"
	"github.com/polylog-broker/polylog/e2e/internal/admin"
	"github.com/polylog-broker/polylog/e2e/internal/client"
	"github.com/polylog-broker/polylog/e2e/internal/traffic"
)

func TestRollingUpgradeFromTheTenthRelease(t *testing.T) {
	upgradeWithDirectTopics(t, harness.TenthRelease)
}

func TestRollingUpgradeFromTheLastRelease(t *testing.T) {
	upgradeWithDirectTopics(t, harness.LastRelease)
}

// A cluster that uses no feature of a later revision can roll back without preparation.
func TestRollingUpgradeAndRollbackToTheTenthRelease(t *testing.T) {
	upgradeAndRollBackTwice(t, harness.TenthRelease)
}

func TestRollingUpgradeAndRollbackToTheLastRelease(t *testing.T) {
	upgradeAndRollBackTwice(t, harness.LastRelease)
}

func TestRollingUpgradeFromTheNinthReleaseIsRefusedButAFullStopWorks(t *testing.T) {
	u := startUpgrade(t, harness.NinthRelease, "a", "b")
	n1, n2, n3 := u.Nodes[0], u.Nodes[1], u.Nodes[2]
	u.publish()
	must(t, n1.Stop())
	u.expectRefusal(n1, u.current, "runs a release before 0.10.0")
	n1.UseBinary(u.released)
	must(t, n1.Start())
	u.publish()

	for _, b := range u.Nodes { // after a crash, the roster still lists the old members as live
		must(t, b.Kill())
		b.UseBinary(u.current)
	}
	must(t, errors.Join(n1.Begin(), n2.Start()))
	await(t, "writes without n3", func() error { return admin.Writes(n2) })
	u.expectRefusal(n3, u.released, "has format version 5")
	n3.UseBinary(u.current)
	must(t, n3.Start())
	u.publish()
	client.ExpectConsumed(t, client.DialAMQP(t, n3), "a", u.sent)
}

func upgradeWithDirectTopics(t *testing.T, release string) {
	u := startUpgrade(t, release, "a", "b", "crossing", "sections")
	offload := u.startOffloading()
	var kept, packed []string
	u.rollUnderLoad(func(restarted *harness.Broker) {
		offload(restarted)
		letter := fmt.Sprint("letter ", len(kept))
		kept = append(kept, letter)
		keepOneLetter(t, restarted, "failing", letter)
		u.crossNodesByAMQP10()
		packed = u.publishPacks(restarted, packed)
		must(t, u.AwaitEqual(patience))
		for _, reader := range u.Nodes {
			client.ExpectFetched(t, reader, "direct", 0, packed)
		}
	})
	conn := client.DialAMQP(t, u.Nodes[2])
	client.ExpectConsumed(t, conn, undelivered, kept)
	client.ExpectConsumed(t, conn, "direct", packed)
}

func upgradeAndRollBackTwice(t *testing.T, release string) {
	u := startUpgrade(t, release, "a", "b")
	load := traffic.StartLoad(t, u.Cluster, "orders")
	for _, binary := range []string{u.current, u.released, u.current, u.released} {
		for _, b := range u.Nodes {
			must(t, b.Stop())
			b.UseBinary(binary)
			must(t, b.Start())
			must(t, admin.AwaitSettled(u.Cluster))
			load.AwaitMore(t, 100)
		}
		if binary == u.current {
			awaitDealing(t, u.Cluster)
		}
	}
	load.Check(t, u.Nodes[1])
}

// awaitDealing returns when a message has been assigned, and leaves its consumer with a publisher.
func awaitDealing(t *testing.T, c *harness.Cluster) {
	ch := client.OpenChannel(t, client.DialAMQP(t, c.Nodes[1]))
	client.Declare(t, ch, "dealt", nil)
	_, err := ch.Consume("dealt", "", false, false, false, false, nil)
	must(t, err)
	must(t, ch.Confirm(false))
	go func() { // the confirms pace it, so no backlog grows
		for {
			answer, err := ch.PublishWithDeferredConfirm("", "dealt", false, false, amqp.Publishing{})
			if err != nil {
				return
			}
			answer.Wait()
			time.Sleep(time.Millisecond)
		}
	}()
	claims := client.Kafka(t, c.Nodes[1], kgo.ConsumeTopics("__claims"))
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	isDealt := func(r *kgo.Record) bool { return bytes.Contains(r.Value, []byte(`"seat":`)) }
	for !slices.ContainsFunc(claims.PollFetches(ctx).Records(), isDealt) {
		must(t, ctx.Err())
	}
	claims.Close()
}
