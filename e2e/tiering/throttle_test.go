package tiering

import (
	"cmp"
	"fmt"
	"io/fs"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/polylog-broker/polylog/e2e/harness"
	"github.com/polylog-broker/polylog/e2e/internal/admin"
)

// serveAsS3 lets S3 clients read a directory as the bucket "records". Its lists have short pages.
func serveAsS3(t *testing.T, dir string) http.HandlerFunc {
	const pageSize = 5
	sizes := map[string]int{}
	var names []string
	must(t, fs.WalkDir(os.DirFS(dir), ".", func(name string, e fs.DirEntry, err error) error {
		if err != nil || e.IsDir() {
			return err
		}
		data, err := os.ReadFile(filepath.Join(dir, name))
		names, sizes[name] = append(names, name), len(data)
		return err
	}))
	slices.Sort(names)
	return func(w http.ResponseWriter, r *http.Request) {
		if name := strings.TrimPrefix(r.URL.Path, "/records/"); name != "" {
			http.ServeFileFS(w, r, os.DirFS(dir), name)
			return
		}
		after := cmp.Or(r.FormValue("continuation-token"), r.FormValue("start-after"))
		rest := slices.DeleteFunc(slices.Clone(names), func(name string) bool {
			return name <= after || !strings.HasPrefix(name, r.FormValue("prefix"))
		})
		fmt.Fprint(w, "<ListBucketResult>")
		if len(rest) > pageSize {
			rest = rest[:pageSize]
			fmt.Fprintf(w, "<IsTruncated>true</IsTruncated><NextContinuationToken>%s</NextContinuationToken>", rest[pageSize-1])
		}
		for _, name := range rest {
			fmt.Fprintf(w, "<Contents><Key>%s</Key><Size>%d</Size></Contents>", name, sizes[name])
		}
		fmt.Fprint(w, "</ListBucketResult>")
	}
}

// One object is missing, so the warning about it shows that the final check has run to its end.
func TestARestoreSurvivesEachRequestBeingThrottled(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	b := harness.Start(t, harness.Options{Alone: true, Env: append(restorable(dir), "POLYLOG_STORAGE_SEGMENT_BYTES=8MiB")})
	fillSite(t, b).loseAllDisks()
	objects, _ := filepath.Glob(filepath.Join(dir, "*", "objects", "*"))
	if len(objects) == 0 {
		t.Fatal("the bucket has no objects")
	}
	must(t, os.Remove(objects[len(objects)-1]))

	var requests, throttled, laterPages atomic.Int64
	serve := serveAsS3(t, dir)
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if requests.Add(1) != throttled.Load() {
			serve(w, r)
			return
		}
		if r.FormValue("continuation-token") != "" {
			laterPages.Add(1)
		}
		http.Error(w, "<Error><Code>SlowDown</Code></Error>", http.StatusServiceUnavailable)
	}))
	defer server.Close()
	env := []string{"POLYLOG_TIER_URL=s3://records", "POLYLOG_TIER_ENDPOINT=" + server.URL, "POLYLOG_TIER_REGION=here",
		"POLYLOG_TIER_ACCESS_KEY=test-key", "POLYLOG_TIER_SECRET_KEY=test-secret"}
	for requests.Load() >= throttled.Load() {
		requests.Store(0)
		n := throttled.Add(1)
		out, status := admin.RunCommand(t, harness.Command{Env: env, Args: []string{"tier", "restore", t.TempDir()}})
		if status != 0 || !strings.Contains(out, "the bucket lacks 1 of") || strings.Contains(out, "cannot") {
			t.Fatalf("with request %d throttled, the restore has the status %d and prints %s", n, status, out)
		}
	}
	if t.Logf("a restore makes %d requests", requests.Load()); laterPages.Load() < 2 {
		t.Errorf("only %d later pages were throttled", laterPages.Load())
	}
}
