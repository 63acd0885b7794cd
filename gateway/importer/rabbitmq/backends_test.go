package rabbitmq

import (
	"slices"
	"strings"
	"testing"

	"github.com/polylog-broker/polylog/gateway/importer"
)

func TestTheSurveyComparesLoginBackends(t *testing.T) {
	t.Parallel()
	source := managementAPI(t, map[string]string{
		"?":                            `[]`,
		"?columns=enabled_plugins":     `[{"enabled_plugins": ["rabbitmq_auth_backend_ldap", "rabbitmq_auth_backend_cache"]}]`,
		"?columns=user,vhost,protocol": `[{"user": "ann", "vhost": "/"}]`,
	})
	for _, c := range []struct {
		here loginBackends
		want []string
	}{
		{nil, []string{needsBackend["ldap"], notImported}},
		{loginBackends{"http": true}, []string{needsBackend["ldap"], notImported}},
		{loginBackends{"ldap": false}, []string{needsStoredGrants, "try a login"}},
		{loginBackends{"ldap": true}, []string{"try a login"}},
	} {
		var warnings []string
		r := &RabbitMQ{Job: &importer.Job{Warn: func(line string) { warnings = append(warnings, line) }}, backendsHere: c.here}
		r.Management = source
		r.survey(t.Context())
		if !slices.EqualFunc(warnings, c.want, strings.Contains) {
			t.Errorf("with %v, the warnings are %q", c.here, warnings)
		}
		if names := (&accessFollower{RabbitMQ: r}).sourceBackends(t.Context()); !slices.Equal(names, []string{"ldap"}) {
			t.Errorf("the gate finds %v", names)
		}
	}
}

func TestGateNamesTheSettingForCertificates(t *testing.T) {
	t.Parallel()
	x := &externalUsers{there: []string{"http"}, node: &nodeRules{rules: map[string]*rule{userPath("local"): {}}}}
	if why := x.whyCertificateFails("pump"); !strings.Contains(why, "logins.http.certificates") || x.whyCertificateFails("local") != "" {
		t.Errorf("only the external user must fail: %q", why)
	}
	if x.asksAboutCertificates = true; x.whyCertificateFails("pump") != "" {
		t.Error("the setting does not open the gate")
	}
}
