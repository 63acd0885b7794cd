package e2e

import (
	"os"
	"testing"

	"github.com/polylog-broker/polylog/e2e/harness"
	"github.com/polylog-broker/polylog/e2e/internal/client"
	"github.com/polylog-broker/polylog/e2e/sim"
	"github.com/polylog-broker/polylog/e2e/sim/polylog"
	"github.com/polylog-broker/polylog/logstore/seed"
)

const patience = client.Patience

var must, await = client.Must, client.Await

const (
	crash          = "it is a crash test, and kills a real process"
	fullDisk       = "it mounts small disks and fills them"
	measuresMemory = "it measures the memory of the broker's process"
	realSockets    = "it covers its protocols with the real binary and real sockets"
)

var realTime = sim.RealTime{
	"TestAKillDuringARedriveLosesAndDoublesNothing":           crash,
	"TestALargeMessageReachesFortyQueuesAndSurvivesAKill":     crash,
	"TestAReplaySurvivesAKillAndIsNotSeenByKafka":             crash,
	"TestBothVersionsOfAMQPMarkARedeliveryAfterAKill":         crash,
	"TestCountersSurviveRestartAndCrash":                      crash,
	"TestMessagesAndQueuesExpireAfterACrash":                  crash,
	"TestRacingPublishersLeaveOneCopyAcrossAKill":             crash,
	"TestRejectedMessagesAreInTheSourceOrTheTargetAfterAKill": crash,
	"TestStreamsSurviveAKillAndKeepToTheirRetention":          crash,
	"TestSubscriptionsSurviveTheKillOfTheirNode":              crash,
	"TestTxProcessesEachMessageOnceAcrossKills":               crash,
	"TestWillsOfACrashComeBeforeTheFirstClient":               crash,

	"TestCaptureBlocksPublishersOnAFullDiskAndMissesNothing": fullDisk,
	"TestRightsChangeWhileTheDisksAreFull":                   fullDisk,

	"TestBenchFindsEveryMessageOfTheBroker":     measuresMemory,
	"TestHostileClientsHarmNobodyElse":          measuresMemory,
	"TestLargeBodiesReuseTheirBuffers":          measuresMemory,
	"TestLargestBodiesStayWithinTheMemoryLimit": measuresMemory,
	"TestLargestLoginsStayWithinTheMemoryLimit": measuresMemory,

	"TestWhatAMQPPublishesComesOutByEachProtocol": realSockets,
	"TestWhatAMQP10SendsComesOutByEachProtocol":   realSockets,
	"TestWhatKafkaProducesComesOutByEachProtocol": realSockets,
	"TestMQTTPublishReachesAllThreeProtocols":     realSockets,
	"TestSTOMPOverTLSAndWebSocket":                realSockets,

	"TestEveryMessageIsSettledOnceByManyTakers":        "its consumers must compete on real threads",
	"TestNothingIsLostUnderBackPressure":               "it fills the kernel's socket buffers",
	"TestDroppedSocketGivesBackAtOnce":                 "it drops a real TCP connection",
	"TestNoPortOfANodeAdmitsAClientWithoutCredentials": "it asks the kernel for the open ports",
	"TestStopTellsClientsAndLosesNothing":              "it tests the handling of SIGTERM",
	"TestSecondProcessOnTheSameDataIsRefused":          "it tests a file lock between processes",
	"TestUnderItsUnitACrashEndsByASignal":              "it tests how a real process ends",
	"TestTheDataOfEachReleaseOpensWhole":               "it unpacks real data directories",
	"TestWriteTheDataOfEachRelease":                    "it runs earlier releases",
	"TestImage":                                        "it runs containers",
	"TestGoInstallsFromAGitRepository":                 "it runs git and go",
	"TestAReleaseCandidateSortsBeforeItsRelease":       "it runs a script",
	"TestAReleaseGetsEveryFileThatTheManualNames":      "it runs a script",
	"TestRunnerHidesNoBrokenTest":                      "it runs a script",
}

func TestMain(m *testing.M) { polylog.All(m, realTime) }

func TestStartingABrokerEntersTheSimulation(t *testing.T) {
	t.Parallel()
	sim.Needed(t)
	harness.Start(t, harness.Options{})
	mayUseThreads := seed.Soaking() || testing.CoverMode() != "" || os.Getenv("POLYLOG_STALLS") != ""
	if !sim.Running() && !mayUseThreads {
		t.Error("an unlisted test runs in real time")
	}
}
