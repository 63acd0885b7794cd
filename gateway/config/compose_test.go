package config

import (
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"

	"go.yaml.in/yaml/v4"
)

func TestTheShippedTrialOfTieredStorageIsConfiguredRightly(t *testing.T) {
	t.Parallel()
	checkComposeFile(t, "compose-tiered.yml", "polylog")
}

func TestTheShippedStandbyIsConfiguredRightly(t *testing.T) {
	t.Parallel()
	for _, service := range []string{"polylog", "standby", "promoted"} {
		checkComposeFile(t, "compose-standby.yml", service)
	}
}

func checkComposeFile(t *testing.T, name, service string) {
	var file struct {
		Services map[string]struct {
			Environment         map[string]string
			Entrypoint, Volumes []string
		}
	}
	text, err := os.ReadFile("../../deploy/" + name)
	if err == nil {
		err = yaml.Unmarshal(text, &file)
	}
	if err != nil {
		t.Fatal(err)
	}
	// The server's script runs with a directory as the shared volume, and a program that prints its key.
	volume, server := t.TempDir(), file.Services["s3"]
	interpolate := strings.NewReplacer("$$", "$", "${S3_SECRET_KEY:-}", "", "/secret", volume, "exec weed", "exec printenv AWS_SECRET_ACCESS_KEY #").Replace
	start := func() string {
		key, err := exec.Command("sh", "-ec", interpolate(server.Entrypoint[2])).Output()
		if err != nil {
			t.Fatal(err)
		}
		return strings.TrimSpace(string(key))
	}
	key := start()
	var env []string
	for name, value := range file.Services[service].Environment {
		env = append(env, name+"="+interpolate(value))
	}
	c := load(t, "", env)
	if len(key) < 32 || start() != key || !slices.Contains(file.Services[service].Volumes, "secret:/secret:ro") {
		t.Errorf("the key %q is short, changes at a restart, or is not shared", key)
	}
	if _, _, isS3 := c.Tier.S3(); !isS3 || len(c.Warnings) > 0 {
		t.Errorf("tier.url is %s; warnings: %v", c.Tier.URL, c.Warnings)
	}
	if c.Tier.AccessKey != server.Environment["AWS_ACCESS_KEY_ID"] || c.Tier.SecretKey != key {
		t.Error("the broker has other keys than the S3 server")
	}
}
