package e2e

import (
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/polylog-broker/polylog/e2e/harness"
	"github.com/polylog-broker/polylog/e2e/internal/admin"
	"github.com/polylog-broker/polylog/e2e/internal/client"
	"github.com/polylog-broker/polylog/e2e/sim"
)

func TestPatternGroupGetsTheFirstMessagesOfANewQueue(t *testing.T) {
	t.Parallel()
	sim.Only(t, 1)
	b := harness.Start(t, harness.Options{Env: []string{"POLYLOG_QUEUE_ACK_POLICY=until-read", "POLYLOG_GROUP_DISCOVERY_TIME=2m", "POLYLOG_GROUP_REPLAY_WINDOW=0s"}})
	ch := client.OpenChannel(t, client.DialAMQP(t, b))
	client.Declare(t, ch, "jobs.old", nil)
	workOff(t, b, "jobs.old", 1)
	awaitStored(t, b, "jobs.old", 0) // no group is running
	client.PublishConfirmed(t, client.DialAMQP(t, b), "jobs.old", "first")
	group := client.Kafka(t, b, kgo.ConsumerGroup("audit"), kgo.ConsumeRegex(), kgo.ConsumeTopics("^jobs"))
	pollOffsets(t, group, 1, 2)
	time.Sleep(15 * time.Second) // of simulated time, so that the client's first refreshes are over

	for _, name := range []string{"jobs.new", "other"} {
		client.Declare(t, ch, name, nil)
		workOff(t, b, name, 20)
	}
	time.Sleep(15 * time.Second)
	group.ForceMetadataRefresh()
	pollOffsets(t, group, 0, 20)
	must(t, group.CommitUncommittedOffsets(t.Context()))
	awaitStored(t, b, "jobs.new", 0)
	awaitStored(t, b, "other", 20)
	time.Sleep(2 * time.Minute)
	awaitStored(t, b, "other", 0)
}

func TestReadersOfInternalTopicsRaiseNoProblem(t *testing.T) {
	t.Parallel()
	sim.Only(t, 1)
	b := harness.Start(t, harness.Options{})
	conn := client.DialAMQP(t, b)
	ch := client.OpenChannel(t, conn)
	client.Declare(t, ch, "jobs", nil)
	workOff(t, b, "jobs", 100)
	client.AwaitNoClaims(t, b)
	client.PublishConfirmed(t, conn, "jobs", "held")
	client.Get(t, ch, "jobs")
	late := client.Kafka(t, b, kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{"__claims": {0: kgo.NewOffset().At(0)}}))
	must(t, late.PollRecords(t.Context(), 1).Err())
	time.Sleep(30 * time.Second) // of simulated time, in which the broker collects its problems
	if overview := admin.CallAPI(t, b.HTTP, "GET overview", ""); strings.Contains(overview, "__claims") {
		t.Error(overview)
	}
}
