package config

import (
	"strings"
	"testing"
)

func TestIncompleteSecuritySettingsAreRefused(t *testing.T) {
	t.Parallel()
	for set, want := range map[string]string{
		"mqtt.listen_tls=:1 tls.cert=a":                   "mqtt.listen_tls needs tls.key",
		"oauth.issuer=a oauth.keys=b":                     "tokens need",
		"oauth.jwks_url=http://issuer.invalid":            "must be an https:// URL",
		"oauth.issuer=a oauth.audience=b":                 "for discovery",
		`roles={"a":["read://q"]}`:                        "write the vhost / as",
		`roles={"a":["tag:admin"]}`:                       "a known tag",
		`roles={"a":[],"a":[]}`:                           "must appear once",
		`oauth.issuers=[{"issuer":"a"}]`:                  "name_prefix is needed",
		`oauth.issuers=[{"isuer":"a"}]`:                   "did you mean",
		"oauth.client_id=ui":                              "needs an oauth.issuer",
		"oauth.client_parameters=client_secret=a":         "cannot set client_secret",
		"oauth.client_parameters=a=%":                     "must have the form",
		"logins.http.user=http://auth.invalid":            "logins.allow_plaintext",
		"logins.http.user=https://a:b@auth.invalid":       "without a user or password",
		"logins.http.resource=https://auth.invalid":       "also needs logins.http.topic",
		"logins.http.vhost=https://auth.invalid":          "also needs logins.http.resource",
		"logins.ldap.urls=ldap://dir.invalid":             "logins.allow_plaintext",
		"logins.ldap.urls=ldaps://dir.invalid":            "set either",
		"tls.require_client_cert=true":                    "needs tls.client_ca",
		"cluster.tls=true cluster.nats=nats://a:1":        "needs cluster.tls_ca",
		"cluster.tls_cert=a cluster.tls_key=b":            "needs cluster.tls_ca",
		"cluster.tls_ca=a":                                "needs tls.cert",
		"cluster.tls_cert=a":                              "needs cluster.tls_key",
		"kafka.listen_tls=a://:1 kafka.advertise_tls=h:1": "use the same names",
	} {
		var flags []Override
		for pair := range strings.FieldsSeq(set) {
			key, value, _ := strings.Cut(pair, "=")
			flags = append(flags, Override{key, value, "--set"})
		}
		if _, err := Load("", nil, flags); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want %s", set, err, want)
		}
	}
}

func TestNodesEncryptByDefaultExceptToExternalNATS(t *testing.T) {
	t.Parallel()
	embedded := load(t, "", []string{"POLYLOG_NODE=n1", "POLYLOG_CLUSTER_LISTEN=:7000", "POLYLOG_CLUSTER_SEEDS=a:1,b:1", "POLYLOG_CLUSTER_SECRET=s"})
	external := load(t, "", []string{"POLYLOG_NODE=n1", "POLYLOG_CLUSTER_NATS=nats://a:1"})
	if !embedded.Cluster.TLS.Enabled || external.Cluster.TLS.Enabled || len(embedded.Warnings)+len(external.Warnings) > 0 {
		t.Errorf("embedded: %+v, %q; external: %+v, %q", embedded.Cluster.TLS, embedded.Warnings, external.Cluster.TLS, external.Warnings)
	}
}
