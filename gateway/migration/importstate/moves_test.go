package importstate

import (
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/polylog-broker/polylog/gateway/migration/importapi"
	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/vfs"
)

func TestAStoppedImportShowsBesideOthersUntilItIsForgotten(t *testing.T) {
	t.Parallel()
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	s, err := logstore.Open(logstore.Options{Dir: "log", FS: vfs.NewMem(), SegmentBytes: 1 << 20})
	must(err)
	defer s.Close()
	ctx, now, source := t.Context(), time.Now(), "east:9092"
	report := func(job uint32, age time.Duration, topics ...string) {
		r := importapi.Report{Kind: importapi.KindKafka, Job: job, Source: source}
		for _, name := range topics {
			r.Rows = append(r.Rows, importapi.Row{Kind: "topic", Name: name})
		}
		must(SaveReport(ctx, s, "/", r, now.Add(-age)))
	}
	wantJobs := func(want ...uint32) {
		t.Helper()
		var jobs []uint32
		for _, stamp := range Stamps(s, now) {
			r, err := stamp.Report(false)
			must(err)
			jobs = append(jobs, r.Job)
		}
		if !slices.Equal(jobs, want) {
			t.Fatalf("the jobs %v have reports, not %v", jobs, want)
		}
	}
	must(Agree(ctx, s, "/", importapi.Agreed{Source: "old"}))
	report(1, time.Hour, "a")
	report(2, time.Hour, "a", "b")
	report(3, 0, "b", "c")
	wantJobs(2, 3)
	must(SaveReport(ctx, s, "/", importapi.Report{Kind: importapi.KindRabbitMQ}, now))
	must(ForgetStopped(ctx, s, "/", false, now))
	if wantJobs(3, 0); Agreed(s, "/").Source == "" {
		t.Error("an import from RabbitMQ is forgotten while it reconnects")
	}
	now = now.Add(time.Hour)
	report(3, 0, "b", "c")
	must(ForgetStopped(ctx, s, "/", false, now))
	if err := ForgetStopped(ctx, s, "/", false, now); !errors.As(err, new(WorkingError)) || Agreed(s, "/").Source != "" {
		t.Errorf("with only a working import left, the error is %v, and the node has %v", err, Agreed(s, "/"))
	}
	wantJobs(3)

	source = "west:9092"
	report(4, 0, "b", "c")
	wantJobs(3, 4)
	source = "west:9093,west:9092"
	report(5, 0, "b", "c", "d")
	wantJobs(3, 5)
}

func TestAStaleReportLetsNothingMove(t *testing.T) {
	t.Parallel()
	s, err := logstore.Open(logstore.Options{Dir: "log", FS: vfs.NewMem(), SegmentBytes: 1 << 20})
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	sent, rows := time.Now(), []importapi.Row{{Kind: "group", Name: "billing", Verdict: importapi.MayMove}}
	if err := SaveReport(t.Context(), s, "/", importapi.Report{Kind: importapi.KindKafka, Rows: rows}, sent); err != nil {
		t.Fatal(err)
	}
	for age, want := range map[time.Duration]string{importapi.ReportEvery: importapi.MayMove, importapi.VerdictLife + time.Second: importapi.MustWait} {
		if r, err := Stamps(s, sent.Add(age))[0].Report(false); err != nil || r.Rows[0].Verdict != want {
			t.Errorf("after %v the report has %+v (%v)", age, r.Rows, err)
		}
	}
}
