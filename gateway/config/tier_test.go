package config

import (
	"path/filepath"
	"strings"
	"testing"
)

func TestBucketMustNotLieInTheDataDirectory(t *testing.T) {
	t.Parallel()
	data := filepath.Join(t.TempDir(), "data")
	for url, refused := range map[string]bool{data: true, data + "/bucket/": true, data + "-bucket": false, data + "/../bucket": false} {
		_, err := Load("", []string{"POLYLOG_DATA=" + data, "POLYLOG_TIER_URL=" + url}, nil)
		if (err != nil) != refused || refused && !strings.Contains(err.Error(), "lies in the data directory") {
			t.Errorf("%s: %v", url, err)
		}
	}
}
