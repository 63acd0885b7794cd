package e2e

import (
	"testing"

	"github.com/polylog-broker/polylog/e2e/harness"
	"github.com/polylog-broker/polylog/e2e/internal/admin"
)

func TestCommandsNameTheObjectThatIsAbsent(t *testing.T) {
	t.Parallel()
	b := harness.Start(t, harness.Options{})
	admin.LoginSays(t, b, "user add app", 0)
	for object, lines := range map[string][]string{
		"vhost 'v'": {
			"vhost delete v", "vhost protect v", "vhost unprotect v", "export -vhost v", "topic list -vhost v",
			"policy list -vhost v", "policy set p . max-length=1 -vhost v", "policy clear p -vhost v",
			"limit list -vhost v", "limit set max-queues 1 -vhost v", "limit clear max-queues -vhost v",
			"permission set app a b c -vhost v", "permission clear app -vhost v", "permission clear-topic app -vhost v",
		},
		"user 'u'": {
			"user delete u", "permission list u", "permission list-topic u", "permission set u a b c",
			"limit list -of-user u", "limit set max-channels 1 -of-user u", "limit clear max-channels -of-user u",
		},
		"queue 'q' in vhost '/'":                 {"policy explain q"},
		"policy 'p' in vhost '/'":                {"policy clear p"},
		"operator policy 'p' in vhost '/'":       {"policy clear p -operator"},
		"permission of 'app' in vhost '/'":       {"permission clear app"},
		"topic permission of 'app' in vhost '/'": {"permission clear-topic app"},
		`vhost 'é\u0001'`:                        {"vhost delete é\x01"},
	} {
		for _, line := range lines {
			admin.LoginSays(t, b, line, 1, "there is no "+object)
		}
	}
}
