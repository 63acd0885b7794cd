package history

import (
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/polylog-broker/polylog/e2e/harness"
	"github.com/polylog-broker/polylog/e2e/sim"
	"github.com/polylog-broker/polylog/e2e/sim/polylog"
	"github.com/polylog-broker/polylog/logstore/seed"
)

func TestMain(m *testing.M) {
	if !isPlaying() {
		polylog.Main(m)
	}
	if err := playByFlags(os.Stdout); err != nil {
		fmt.Fprintln(os.Stderr, "sim:", err)
		os.Exit(1)
	}
}

// fixedSeeds is how many histories make test-full plays.
const fixedSeeds = 12

func TestHistoriesKeepThePromises(t *testing.T) {
	t.Parallel()
	sim.Needed(t)
	if sim.Running() {
		nodes, _ := strconv.Atoi(os.Getenv(nodesVar)) // the parent has written both
		steps, _ := parseScript(os.Getenv(stepsVar))
		play(seed.Of(t), nodes, steps)
		return
	}
	for _, s := range seed.Draw(fixedSeeds) {
		t.Run(fmt.Sprint(s), func(t *testing.T) {
			t.Parallel()
			h := historyOf(s, 0)
			if !seed.Soaking() { // a week takes minutes
				h.script = slices.DeleteFunc(h.script, func(s step) bool { return s.verb == "idle" })
			}
			if o := h.run(t.Context()); o.rule != "" {
				t.Error(o)
			}
		})
	}
}

func mustParse(t *testing.T, text string) script {
	t.Helper()
	s, err := parseScript(text)
	if err != nil {
		t.Fatal(err)
	}
	return s
}

func TestASeedRepeatsItsHistory(t *testing.T) {
	t.Parallel()
	sim.Needed(t)
	steps := mustParse(t, "for 8s; overtake; queue a; with a tier; write a amqp; write a kafka-txn; write a mqtt; read a amqp10; read a consumer; 2s+1s power order")
	for _, nodes := range []int{1, 3} {
		first, again, other := history{1, nodes, steps}.run(t.Context()), history{1, nodes, steps}.run(t.Context()), history{2, nodes, steps}.run(t.Context())
		if first.rule != "" || first.summary != again.summary || first.summary == other.summary {
			t.Errorf("a seed, the same again, and another one:\n%v\n%v\n%v", first, again, other)
		}
	}
}

// Such files come and go on the real machine, and a seed would not repeat its history.
func TestASimulatedBrokerSeeksNoOtherBrokersFiles(t *testing.T) {
	t.Parallel()
	sim.Only(t, 1)
	b := harness.Start(t, harness.Options{Env: []string{"KAFKA_LOG_DIRS=" + t.TempDir()}})
	if strings.Contains(b.Log(), "another broker") {
		t.Error(b.Log())
	}
}

// A broker that confirms before it syncs loses messages with its power.
func TestALossIsFoundAndShrunk(t *testing.T) {
	t.Parallel()
	sim.Needed(t)
	steps := mustParse(t, "queue a; write a amqp; set sync.policy=os; topic b; 3s+1s power n1")
	run := func(h history) outcome { return h.run(t.Context()) }
	var failed outcome
	for s := uint64(1); s < 20 && failed.rule == ""; s++ {
		failed = run(history{s, 1, steps})
	}
	if failed.rule != "lost" {
		t.Fatalf("no loss is found: %v", failed)
	}
	if o := shrink(t.Context(), failed, run); o.rule != "lost" || !o.has("set") || !o.has("power") || run(o.history).summary != o.summary {
		t.Errorf("it shrinks to %v", o)
	}
}

// Only a loss of all power shows that a cluster confirms too early. Small messages wait for the
// syncs of JetStream, and large ones for those of their bodies too.
func TestConfirmsOutlastAnOutageDuringARush(t *testing.T) {
	t.Parallel()
	sim.Needed(t)
	for _, steps := range []string{"1s+300ms rush a; 1200ms+1s outage", "bulk; 1s+1s surge"} {
		if o := (history{seed.Of(t), 3, mustParse(t, "for 2s; queue a; write a amqp; "+steps)}).run(t.Context()); o.rule != "" {
			t.Error(o)
		}
	}
}

// A check would hold for nothing if an excuse always applied.
func TestEveryCheckJudges(t *testing.T) {
	t.Parallel()
	sim.Needed(t)
	sum := newTally()
	for steps, nodes := range map[string]int{
		"for 3s; queue a; with a retry; write a amqp-delay; write a kafka; read a amqp10; read a amqp; 1s+500ms rush a":       1,
		"for 3s; topic a; write a kafka-rival; read a session-qos2; read a classic; 0s+0s name; 0s+0s poison":                 1,
		"for 30s; queue a; with a ttl; write a amqp ann; queue b; read b amqp; read b amqp10; 0s+20s grant a":                 1,
		"for 1s; queue a; queue b; write a amqp; write b amqp; read a amqp; read b amqp-tx; 0s+300ms rush a; 0s+300ms rush b": 1,
		"queue a; with a direct; " + briefRounds:             1,
		"0s+1s work; 0s+1s swap":                             1,
		"0s+0s leave; 0s+0s glance; 0s+0s admin; 0s+0s heap": 1,
		"queue a; write a amqp; read a no-ack; 0s+0s call":   1,
		"0s+5s both; 0s+0s back; 3s+1s kill confirming":      1,
		"1s+0s expire n2; 1s+0s calm; 1s+200ms bind n3":      3,
	} {
		o := history{1, nodes, mustParse(t, steps)}.run(t.Context())
		if sum.add(o.log); o.rule != "" {
			t.Error(o)
		}
	}
	for _, c := range checks {
		if sum[c].judged.Load() == 0 && c != checkGone { // that one judges only what is wrong
			t.Errorf("%s never judges:\n%v", c, sum)
		}
	}
}

func TestAPurgeExcusesOnlyAsManyMessagesAsItCounted(t *testing.T) {
	t.Parallel()
	f, w := newFlow("a", true), &world{tally: newTally()}
	f.queue.since = time.Unix(1, 0)
	for i, sent := range []int64{1, 2, 3, 11, 21} {
		w.messages = append(w.messages, &message{number: i, flows: []*flow{f}, sent: time.Unix(sent, 0), confirmed: true})
	}
	at := func(second int64) *period { return &period{time.Unix(second, 0), time.Unix(second, 0)} }
	for counts, want := range map[[2]int][]int{{3, 1}: {4}, {1, 1}: {2, 3, 4}, {9, 0}: {3, 4}, {0, -1}: {4}} {
		f.purges = []*purging{{at(10), counts[0]}, {at(20), counts[1]}}
		if got := w.missing(f.queue); !slices.Equal(got, want) {
			t.Errorf("after purges of %v, %v are missing, want %v", counts, got, want)
		}
	}
}

// The rule about rights would hold for nothing if the restricted user never got anywhere.
func TestTheRestrictedUserWorksDuringAGrant(t *testing.T) {
	t.Parallel()
	sim.Needed(t)
	for _, pair := range [][2]string{{"amqp", "amqp"}, {"amqp10", "amqp10"}, {"mqtt", "subscriber"}, {"kafka", "fetch"}, {"amqp", "get"}} {
		steps := fmt.Sprintf("queue a; with a retain; write a %s ann; read a %s ann; 1s+2m grant a", pair[0], pair[1])
		o := history{1, 1, mustParse(t, steps)}.run(t.Context())
		if o.rule != "" || !strings.Contains(o.log, "read-a-"+pair[1]+"-1: got ") {
			t.Errorf("%s: %v", steps, o)
		}
	}
}

func TestASubscriptionIsReadThroughAKill(t *testing.T) {
	t.Parallel()
	sim.Needed(t)
	steps := strings.ReplaceAll("for 8s; queue Q; with Q selector; write Q mqtt-bound; write Q amqp10; read Q amqp10; read Q amqp10; 3s+1s kill n1", "Q", subscriptionPrefix+"a")
	if o := (history{1, 3, mustParse(t, steps)}).run(t.Context()); o.rule != "" || !strings.Contains(o.log, "amqp10-2: got ") {
		t.Error(o)
	}
}

// A returning node syncs each missed entry by itself, while these writers add more.
func TestANodeWithASlowDiskCatchesUpUnderLoad(t *testing.T) {
	t.Parallel()
	sim.Needed(t)
	steps := "syncs 3ms; queue a; queue b; topic c; read a amqp; read b amqp; " +
		strings.Repeat("write a amqp; write b amqp; write c kafka; ", 3) + "1s+30s kill n2"
	if o := (history{seed.Of(t), 3, mustParse(t, steps)}).run(t.Context()); o.rule != "" {
		t.Error(o)
	}
}

// The rule about ends would hold for little if no history had ends of each kind.
func TestEachKindOfEndAddsUp(t *testing.T) {
	t.Parallel()
	sim.Needed(t)
	for steps, want := range map[string]string{
		"write a amqp; 2s+0s purge a":                               "purged/dropped",
		"write a amqp; 1s+2s move a":                                "acknowledged/handled",
		"with a drop-head; write a amqp":                            "maxlen/dead_lettered",
		"with a ttl; with a dead-missing; write a amqp":             "expired/kept",
		"with a ttl; with a dead-full; write a amqp":                "expired/kept",
		"with a drop-head; with a dead-unbound; write a amqp":       "maxlen/kept",
		"with a reject; write a amqp-delay; write a amqp; for 25s":  "full/kept",
		"with a reject; write a kafka-delay; write a amqp; for 25s": "full/kept",
		"with a reject; write a mqtt-bound; write a amqp; for 25s":  "full/kept",
	} {
		o := history{1, 1, mustParse(t, "for 10s; queue a; "+steps)}.run(t.Context())
		if o.rule != "" || !strings.Contains(o.log, " "+want+"=") {
			t.Errorf("%s has no end %s: %v", steps, want, o)
		}
	}
}

// The rules would hold for nothing if these steps never did what they are there for.
func TestStepsTakeEffect(t *testing.T) {
	t.Parallel()
	sim.Needed(t)
	for steps, want := range map[string]string{
		"write a kafka-step; read a session":                           "has a copied envelope",
		"write a kafka-reply":                                          "has a copied envelope",
		"with a quorum; write a amqp; 1s+0s grow a":                    "a grows: <nil>",
		"with a selector; write a mqtt-bound; 0s+1s rush a":            "too small for the selector",
		"write a amqp; 1s+1s kill writing":                             "n1 is writing",
		"write a amqp-tx; 0s+1s rush a; 0s+1s pause committing":        "n1 is committing",
		"write a amqp; read a amqp; 1s+1s power answering":             "n1 is answering",
		"bulk; write a amqp; 0s+1s rush a; 0s+1s kill filing":          "n1 is filing",
		"write a amqp; end a moved":                                    "read-a-moved-1: got ",
		"with a retain; write a amqp; end a rewound":                   "a is rewound",
		"1s+2s slow n1; 2s+0s kill n1":                                 "kill n1 is skipped",
		"1s+0s kill n3":                                                ignoredPrefix + "1s+0s kill n3",
		"1s+1s relapse n1":                                             "n1 is logging",
		"write a amqp; 1s+0s power confirming":                         "n1 is confirming",
		"topic b; write b kafka; read b copier; for 20s":               "aborts with an offset",
		"topic b; write b amqp10; read b convert; for 12s":             "goes on as a worker",
		"write a amqp10; 1s+1s remount n1":                             "bad file descriptor",
		"with a dead; write a kafka-plain; read a turns; 0s+1s rush a": "has cancelled its consumer",
		"1s+1s adopt n1":                                               "adopted-0: got ",
		"0s+0s back":                                                   "read 0 records again here",
	} {
		o := history{1, 1, mustParse(t, "for 3s; queue a; "+steps)}.run(t.Context())
		if o.rule != "" || !strings.Contains(o.log, want) {
			t.Errorf("%s lacks %q: %v", steps, want, o)
		}
	}
}

func TestShrinkingKeepsOnlyTheStepsThatBreakTheRule(t *testing.T) {
	t.Parallel()
	run := func(h history) outcome {
		o := outcome{history: h, rule: "another"}
		if h.has("idle") && h.has("grant") && h.seed%2 == 1 { // a race
			o.rule = "lost"
		}
		return o
	}
	steps := slices.DeleteFunc(draw(seed.Of(t), 3), func(s step) bool { return s.verb == "grant" })
	steps = slices.Insert(append(steps, step{verb: "grant"}), len(steps)/2, step{verb: "idle"})
	if got := shrink(t.Context(), run(history{1, 3, steps}), run).script.String(); got != "0s+0s idle; 0s+0s grant" {
		t.Errorf("it shrinks to %s", got)
	}
}

func TestScriptsAreReadAsTheyAreWrittenAndUseEverything(t *testing.T) {
	t.Parallel()
	used := map[string]bool{}
	for s := uint64(0); s < 1000 || !used["idle"] && s < 100*weekEvery; s++ {
		drawn := historyOf(s, 0).script
		if read := mustParse(t, drawn.String()); read.String() != drawn.String() {
			t.Fatalf("%v becomes %v", drawn, read)
		}
		for _, st := range drawn {
			used[st.verb], used[st.verb+" "+st.arg(1)] = true, true
		}
	}
	for prefix, all := range map[string][]string{"": names(faults), "with ": names(features), "write ": names(writers), "read ": names(readers), "end ": names(endings)} {
		for _, name := range all {
			if !used[prefix+name] {
				t.Errorf("no script has %s%s", prefix, name)
			}
		}
	}
}

func TestAWrongStepIsRefusedWithItsCause(t *testing.T) {
	t.Parallel()
	for text, want := range map[string]string{
		"kill n1": "a fault is like", "1s+1s melt n1": "its fault is none of", "1x+1s kill n1": "unknown unit", "for ever": "invalid duration",
		"queue": "0 words", "with a wings": "its feature is none of", "write a fax": "its writer is none of", "read a amqp bob": "only user",
		"queue a; topic a": "two flows", "queue all": "one small letter", "set nonsense=1": "nonsense", "1s+-4s blackout": "negative",
		"1s+1s kill n9": "its node is none of", "1s+1s move": "0 words", "syncs -1s": "negative", "end a well": "its ending is none of",
	} {
		if _, err := parseScript(text); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q gives %v, want %q", text, err, want)
		}
	}
}
