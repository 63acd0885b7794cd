package oracle

import (
	"fmt"
	"math/rand/v2"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/polylog-broker/polylog/e2e/harness"
	"github.com/polylog-broker/polylog/logstore/seed"
)

var quickBroker = []string{"POLYLOG_GROUP_INITIAL_DELAY=0s", "POLYLOG_RETENTION_INTERVAL=500ms"}

func TestPolylogAsKafkaMovesInAsOne(t *testing.T) {
	seed.Soak(t)
	compareKafka(t, harness.Start(t, harness.Options{Alone: true, Env: quickBroker}).Kafka)
}

var quickKafka = []string{"transaction.state.log.num.partitions=1", "log.cleaner.backoff.ms=200", "auto.create.topics.enable=false"}

func TestRealKafkaMovesInAsOne(t *testing.T) {
	seed.Soak(t)
	peer, err := harness.LaunchKafka(quickKafka...)
	must(t, err)
	t.Cleanup(func() { must(t, peer.Close()) })
	compareKafka(t, peer.Address)
}

func TestRealKafkaClusterMovesInAsOne(t *testing.T) {
	seed.Soak(t)
	t.Setenv("E2E_NODES", "3")
	peers, err := harness.LaunchKafkaCluster(3, quickKafka...)
	must(t, err)
	t.Cleanup(func() { must(t, peers.Close()) })
	compareKafka(t, peers.Nodes[0].Address)
}

func TestTheGuideListsTheExcusesOfKafka(t *testing.T) {
	guide, err := os.ReadFile("../../../docs/reference/import-kafka.md")
	must(t, err)
	_, section, _ := strings.Cut(string(guide), "\n## What differs from one Kafka\n")
	section, _, _ = strings.Cut(section, "\n## ")
	var listed []excuse
	for _, row := range regexp.MustCompile(`(?m)^\| (.+?) \|`).FindAllStringSubmatch(section, -1) {
		listed = append(listed, excuse(row[1]))
	}
	if want := []excuse{"difference", "---", namedLoss, namedRepeat, ownOffsets}; !slices.Equal(listed, want) {
		t.Errorf("the table's first column is %q, and not %q", listed, want)
	}
}

// compareKafka plays ten companies, or that of POLYLOG_SEED. They share the two brokers.
func compareKafka(t *testing.T, old string) {
	node, all := harness.Start(t, harness.Options{Env: quickBroker}), newTally(t)
	for i, s := range seed.Draw(1) {
		t.Run(fmt.Sprint(s), func(t *testing.T) {
			t.Parallel()
			seed.Tell(t, s)
			company, there := drawKafkaCompany(rand.New(rand.NewPCG(s, 0))), &kafkaSide{t, old}
			t.Logf("topics %+v, groups %+v", company.topics, company.groups)
			alone := playKafka(company, fmt.Sprintf("alone%d-", i), there, there, nil)
			moved := playKafka(company, fmt.Sprintf("moved%d-", i), there, &kafkaSide{t, node.Kafka}, newOperator(t, node))
			if faults := all.judge(alone.outcome, moved.outcome, moved.excuseFor); len(faults) > 0 {
				t.Error(strings.Join(faults, "\n"))
			}
		})
	}
}
