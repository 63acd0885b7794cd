package e2e

import (
	"crypto/sha256"
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/polylog-broker/polylog/e2e/harness"
)

func TestTierCheckPrintsItsFindingsBesideAnError(t *testing.T) {
	t.Parallel()
	bucket := t.TempDir()
	b := harness.Start(t, harness.Options{Alone: true, Env: restorable(bucket)})
	createTopic(t, b, "clicks", 1)
	produce(t, kafkaClient(t, b), &kgo.Record{Topic: "clicks", Value: []byte("lost")})
	awaitMetric(t, "polylog_tier_objects", 1, b)
	loginSays(t, b, "tier snapshot", 0)
	objects, err := filepath.Glob(filepath.Join(bucket, "*", "objects", "*"))
	must(t, err)
	must(t, os.Remove(objects[0]))
	// The check comes to the snapshot last, and cannot read the list of a later release.
	list := []byte(`{"version":1000}`)
	name := filepath.Join(filepath.Dir(objects[0]), "..", "snapshots", "999999999999")
	must(t, os.WriteFile(name, fmt.Appendf(nil, "%s\n%x\n", list, sha256.Sum256(list)), 0o600))
	loginSays(t, b, "tier check", 1, `missing offsets 0 to 0 of "clicks"`, "the check has failed", "a newer release")

	commandSays(t, b, "topic delete clicks", 0)
	loginSays(t, b, "tier status", 0, "in 0 objects", "to be deleted 1 object, 1 not swept yet")
}
