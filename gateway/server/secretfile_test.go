package server

import (
	"os"
	"path/filepath"
	"slices"
	"sync"
	"testing"

	"github.com/polylog-broker/polylog/gateway/config"
)

func TestNodesThatShareASecretFileGetOneRandomSecret(t *testing.T) {
	t.Parallel()
	secretOf := func(own, file string) string {
		c := config.Default()
		c.Cluster.Secret, c.Cluster.SecretFile = own, file
		c, err := withClusterSecret(c)
		if err != nil {
			return ""
		}
		return c.Cluster.Secret
	}
	file, secrets := filepath.Join(t.TempDir(), "secret"), make([]string, 8)
	var nodes sync.WaitGroup
	for i := range secrets {
		nodes.Go(func() { secrets[i] = secretOf("", file) })
	}
	nodes.Wait()
	if len(slices.Compact(slices.Clone(secrets))) != 1 || len(secrets[0]) < 26 || secrets[0] == secretOf("", file+"2") {
		t.Errorf("the secrets are %q", secrets)
	}
	if info, err := os.Stat(file); err != nil || info.Mode().Perm() != 0o600 || secretOf("own", file) != "own" {
		t.Errorf("the file is readable by others, or overrides cluster.secret: %v", err)
	}
}
