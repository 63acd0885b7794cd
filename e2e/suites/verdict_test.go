package main

import (
	"io"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// reportOf returns a run whose tests are given as +passed, -failed and ?skipped.
func reportOf(tests ...string) *report {
	r := &report{Broker: "Some 1.0"}
	for _, t := range tests {
		state := map[byte]state{'+': passed, '-': failed, '?': skipped}[t[0]]
		r.Tests = append(r.Tests, outcome{Name: t[1:], State: state, Output: "output of " + t[1:] + "\n"})
	}
	return r
}

func TestARunIsHeldToItsList(t *testing.T) {
	t.Parallel()
	s := suite{known: map[string]string{"both": "it needs Docker", "ours": "it differs"}}
	ref := &reference{Failures: map[string]string{"both": "", "theirs": ""}}
	own, peers, given := options{}, options{Peers: true}, options{Given: map[service]string{amqpService: "b:1"}}
	const known = "fails only here: ours (it differs)"
	for name, c := range map[string]struct {
		o      options
		got    *report
		failed bool
		notes  []string
	}{
		"known failures":   {own, reportOf("-both", "-ours", "+theirs"), false, []string{known}},
		"a new failure":    {own, reportOf("-both", "-ours", "-new"), true, []string{known, "fails only here: new"}},
		"a known subtest":  {own, reportOf("-both", "-ours", "-ours/a"), false, []string{known, "fails only here: ours/a"}},
		"the peer's fault": {own, reportOf("-both", "-ours", "-theirs"), true, []string{known, "fails on both, but is no known failure: theirs"}},
		"a mended test":    {own, reportOf("-both", "+ours"), true, []string{"passes, but is listed as a failure: ours"}},
		"a lost test":      {own, reportOf("-both"), true, []string{"did not run, but is listed as a failure: ours"}},
		"a part":           {options{Only: "both"}, reportOf("-both"), false, nil},

		"a peer as recorded": {peers, reportOf("-both", "+ours", "-theirs"), false, nil},
		"a stale record":     {peers, reportOf("-both", "+theirs"), true, []string{"passes, but is listed as a failure: theirs"}},

		"a better broker":           {given, reportOf("+both", "+ours"), false, nil},
		"an equal broker":           {given, reportOf("-both", "-theirs"), false, nil},
		"Polylog's list is not its": {given, reportOf("-ours"), true, []string{"fails only here: ours"}},
		"another subtest":           {given, reportOf("-both", "-both/a"), true, []string{"fails only here: both/a"}},
		"a crash":                   {given, &report{Broken: "panic"}, true, []string{"the suite did not come to its end"}},
	} {
		r := c.o.judge(s, c.got, ref, io.Discard)
		if r.failed != c.failed || !slices.Equal(r.notes, c.notes) {
			t.Errorf("%s: failed is %v with %q, want %v with %q", name, r.failed, r.notes, c.failed, c.notes)
		}
	}
}

func TestPolylogCanBeHeldToTheReference(t *testing.T) {
	t.Parallel()
	s, ref := suite{likeReference: true}, &reference{Failures: map[string]string{"both": ""}}
	if r := (options{}).judge(s, reportOf("-both", "-new"), ref, io.Discard); !r.failed || !slices.Equal(r.notes, []string{"fails only here: new"}) {
		t.Errorf("failed is %v with %q", r.failed, r.notes)
	}
}

func TestOnlyUnexpectedFailuresPrintTheirOutput(t *testing.T) {
	t.Parallel()
	var log strings.Builder
	options{}.judge(suite{known: map[string]string{"old": ""}}, reportOf("-old", "-new", "+good"), nil, &log)
	if want := "FAIL  new\noutput of new\n"; log.String() != want {
		t.Errorf("it printed %q, want %q", log.String(), want)
	}
}

func TestRecordingPrintsTheOutputOfEachFailure(t *testing.T) {
	t.Parallel()
	var log strings.Builder
	options{Peers: true, record: true}.judge(suite{}, reportOf("-new"), &reference{Failures: map[string]string{"new": ""}}, &log)
	if want := "FAIL  new\noutput of new\n"; log.String() != want {
		t.Errorf("it printed %q, want %q", log.String(), want)
	}
}

func TestTheTableHasARowForEachSuite(t *testing.T) {
	t.Parallel()
	a := suite{name: "a", version: "v1", protocol: amqpZero, excluded: map[string]string{"crash": "it crashes"}}
	b := suite{name: "longer", version: "2.0", protocol: kafkaProtocol}
	ref := &reference{Broker: "RabbitMQ 4.2", Passed: 120, Skipped: 1, Failures: map[string]string{"theirs": ""}}
	got := table([]row{
		options{}.judge(a, reportOf("+x", "+y", "?z", "-new"), ref, io.Discard),
		options{}.judge(b, reportOf("+x"), nil, io.Discard),
		notRun(b, ref, "it needs -kafka", false),
		notRun(b, nil, "the broker says:\n\x1b[2Jno", true),
	})
	want := `SUITE       PROTOCOL    BROKER    PASS/FAIL/SKIP  REFERENCE     PASS/FAIL/SKIP  VERDICT
a v1        AMQP 0-9-1  Some 1.0  2/1/2           RabbitMQ 4.2  120/1/1         FAIL
    fails only here: new
    skipped only here: crash (it crashes)
longer 2.0  Kafka       Some 1.0  1/0/0           -             -               ok
longer 2.0  Kafka       -         -               RabbitMQ 4.2  120/1/1         not run
    it needs -kafka
longer 2.0  Kafka       -         -               -             -               FAIL
    the broker says: [2Jno
`
	if got != want {
		t.Errorf("the table is\n%s\nwant\n%s", got, want)
	}
}

func TestSuccessNeedsARunAndNoFailure(t *testing.T) {
	t.Parallel()
	good, bad, left := row{broker: "b"}, row{broker: "b", failed: true}, row{}
	if !succeeded([]row{good, left}) || succeeded([]row{bad, good}) || succeeded([]row{left}) {
		t.Error("only the first of these has a run and no failure")
	}
}

func TestARecordIsRenewedByAWholeRun(t *testing.T) {
	t.Parallel()
	s := suite{name: "a", version: "v2"}
	all := references{"a": {Version: "v1", Failures: map[string]string{"still": "a reason", "gone": "another"}}}
	broken := reportOf("+x")
	broken.Broken = "panic"
	if all.renew(s, broken) || all.renew(s, reportOf("?x")) || all.of(s) != nil {
		t.Fatal("a broken run, an empty one or another version was taken for the record")
	}
	all.renew(s, reportOf("+x", "+gone", "-still", "-new", "?y"))
	file := filepath.Join(t.TempDir(), "reference.json")
	if err := all.write(file); err != nil {
		t.Fatal(err)
	}
	read, err := readReferences(file)
	if err != nil {
		t.Fatal(err)
	}
	r := read.of(s)
	if r == nil || r.Broker != "Some 1.0" || r.counts() != (counts{2, 2, 1}) || !maps.Equal(r.Failures, map[string]string{"still": "a reason", "new": ""}) {
		t.Errorf("the record is %+v", r)
	}
}

func TestEachPublicSuiteHasAReference(t *testing.T) {
	t.Parallel()
	all, err := readReferences(filepath.Base(referenceFile))
	if err != nil {
		t.Fatal(err)
	}
	for _, s := range suites {
		if s.isPublic() && all.of(s) == nil {
			t.Errorf("%s has no reference; run scripts/suites.sh -peers -record %s", s.title(), s.name)
		}
	}
}

func TestRacyTestsAreRepeatedOnlyIfListed(t *testing.T) {
	t.Parallel()
	s := suite{racy: map[string]string{"lucky": "a", "unlucky": "b", "broken": "c"}}
	got := reportOf("+lucky", "-unlucky", "-broken", "-unlisted")
	err := s.repeatRacy(got, func(test string) (*report, error) {
		if test == "broken" {
			return reportOf("-" + test), nil
		}
		return reportOf("+" + test), nil
	})
	want := []string{"ran 2 times: unlucky (b)", "ran 4 times: broken (c)", "fails: broken", "fails: unlisted"}
	if r := (options{}).judge(s, got, nil, io.Discard); err != nil || !r.failed || !slices.Equal(r.notes, want) {
		t.Errorf("failed is %v with %q (%v), want %q", r.failed, r.notes, err, want)
	}
}
