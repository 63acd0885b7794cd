package config

import (
	"strings"
	"testing"
)

func TestS3SettingsAreCheckedAndShowNoKey(t *testing.T) {
	t.Parallel()
	for change, says := range map[string]string{
		"tier.region=here":                         `secret_key: "(not shown)"`,
		"tier.url=s3://records":                    "s3://records",
		"tier.url=s3://app:hunter2@records/a":      "must be s3://BUCKET",
		"tier.url=s3://records/a?secret=hunter2":   "must be s3://BUCKET",
		"tier.url=s3://records/a//b":               "must be s3://BUCKET",
		"tier.url=https://app:hunter2@localhost/a": "belongs in tier.endpoint",
		"tier.endpoint=http://app:hunter2@local":   "without keys or a path",
		"tier.endpoint=localhost:9000":             "must be https://HOST",
		"tier.addressing=virtual":                  "needs a host name",
		"tier.endpoint=":                           "tier.endpoint is not set",
		"tier.secret_key=":                         "needs tier.access_key and tier.secret_key",
		"tier.secret_key=hunter2\n":                "line break",
		"tier.secret_key=(not shown)":              "write the secret itself",
	} {
		key, value, _ := strings.Cut(change, "=")
		c, err := Load("", []string{
			"POLYLOG_TIER_URL=s3://records/a/", "POLYLOG_TIER_ENDPOINT=http://127.0.0.1:9000",
			"POLYLOG_TIER_ACCESS_KEY=hunter2-name", "POLYLOG_TIER_SECRET_KEY=hunter2",
		}, []Override{{key, value, "--set"}})
		var w writer // without hashes, which take their time
		if err == nil {
			w.config(c)
		} else {
			w.b.WriteString(err.Error())
		}
		if got := w.b.String(); strings.Contains(got, "hunter2") || !strings.Contains(got, says) {
			t.Errorf("%s gives\n%s", change, got)
		}
	}
}
