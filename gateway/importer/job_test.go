package importer

import (
	"context"
	"testing"
)

func TestANodeBeforeTheTenthReleaseIsRefused(t *testing.T) {
	for version, isRefused := range map[string]bool{"0.9.0": true, "v0.3.0": true, "0.10.0": false, "1.0.0-rc.1": false, "v0.0.0-2027": false} {
		j := Job{Call: func(context.Context, string, string, []byte) ([]byte, error) {
			return []byte(`{"product_version":"` + version + `"}`), nil
		}}
		if err := j.CheckRelease(t.Context()); (err != nil) != isRefused {
			t.Errorf("version %s: %v", version, err)
		}
	}
}
