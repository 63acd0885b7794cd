package rabbitmq

import (
	"strings"
	"testing"

	"github.com/polylog-broker/polylog/viewlayer/access"
)

func TestPartitionsNeedAlterAndSettingsNeedAlterConfigs(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	const patch = "PATCH polylog/topics/%2F/t?"
	f.want(201, "PUT polylog/topics/%2F/t?setting=retention.ms=777777", ``)
	for user, op := range map[string]access.Operation{
		"grower": access.OperationAlter, "setter": access.OperationAlterConfigs, "reader": access.OperationRead,
	} {
		f.addUser(user, "management", "-")
		acl := access.ACL{Vhost: "/", Principal: user, Host: "*", Kind: access.KindTopic, Name: "t", Operation: op}
		if err := f.Table.AddACLs(t.Context(), "guest", []access.ACL{acl}); err != nil {
			t.Fatal(err)
		}
	}
	if answer := f.as("grower").want(200, patch+"partitions=2", ``, `"partitions":2`); strings.Contains(answer, "777777") {
		t.Errorf("Alter shows the settings: %s", answer)
	}
	for _, refused := range []struct{ user, request string }{
		{"grower", patch + "setting=retention.ms=5"},
		{"grower", patch + "reset=retention.ms"},
		{"grower", patch + "partitions=3&setting=retention.ms=5"},
		{"grower", "PATCH polylog/topics/%2F/other?partitions=3"},
		{"setter", patch + "partitions=3&setting=retention.ms=5"},
		{"reader", patch + "partitions=2"},
	} {
		f.as(refused.user).want(401, refused.request, ``)
	}
	f.as("setter").want(200, patch+"setting=retention.bytes=5000", ``, `"partitions":2`, `"retention.ms":"777777"`)
}
