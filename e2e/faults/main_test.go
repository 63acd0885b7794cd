package faults

import (
	"fmt"
	"os"
	"testing"

	"github.com/polylog-broker/polylog/e2e/internal/client"
	"github.com/polylog-broker/polylog/e2e/sim"
	"github.com/polylog-broker/polylog/e2e/sim/polylog"
)

const patience = client.Patience

var must, await = client.Must, client.Await

const (
	crash    = "it is a crash test, and kills a real process"
	fullDisk = "it mounts small disks and fills them"
)

var realTime = sim.RealTime{
	"TestConfirmSurvivesKill":                          crash,
	"TestKafkaTransactionsAreWholeAcrossKills":         crash,
	"TestMQTTKeepsItsQoSWhenAClientProcessIsKilled":    crash,
	"TestMQTTKeepsItsQoSWhenBrokerAndClientsAreKilled": crash,
	"TestNothingIsLostWhenTheProcessIsKilled":          crash,

	"TestAClusterThatStartsOnFullDisksServesConsumers":    fullDisk,
	"TestACrashedNodeOnAFullDiskWaitsForRoom":             fullDisk,
	"TestANodeThatLeftGivesUpItsReplicaAndReturns":        fullDisk,
	"TestASingleNodeThatStartsOnAFullDiskServesConsumers": fullDisk,
	"TestAThirdNodeCountsAlsoAfterItsDiskWasFull":         fullDisk,
	"TestDisksOfEqualSizeFillAndDrain":                    fullDisk,
	"TestNewKindsOfGroupMakeRoomOnAFullDisk":              fullDisk,
	"TestTheFullestDiskBlocksAllPublishersOnAllNodes":     fullDisk,
	"TestTheReplayWindowYieldsBeforeASmallDiskIsFull":     fullDisk,

	"TestAPlainCopyGivesOutNoSchemaIDAgain": "the simulation hides when a file was created",
	"TestManualRestoresASingleNode":         "it runs the manual's shell commands",
	"TestNothingIsLostInChaos":              "chaos needs real processes, disks and networks",
	"TestRealS3LosesNoDirectRecordInChaos":  "it starts an S3 server",
	"TestRealS3StandbyHasAPrefixOfTheChaos": "it starts an S3 server",
}

// TestMain also runs the processes that the tests start from this binary in order to kill them.
func TestMain(m *testing.M) {
	if dir := os.Getenv(victimDir); dir != "" {
		if err := victim(dir); err != nil {
			fmt.Fprintln(os.Stderr, "victim:", err)
			os.Exit(1)
		}
		os.Exit(0)
	}
	if setting := os.Getenv(deviceVar); setting != "" {
		fmt.Fprintln(os.Stderr, "device:", runDevice(setting))
		os.Exit(1)
	}
	polylog.All(m, realTime)
}
