package rabbitnodes

import (
	"context"
	"encoding/json"
	"net/http"
	"strings"
	"testing"
)

type unauthorized struct{}

func (unauthorized) Error() string   { return "login failed" }
func (unauthorized) HTTPStatus() int { return http.StatusUnauthorized }

// RabbitMQ also responds with 401 while its LDAP server is unreachable.
func TestClusterPartitionIsSeenAfterAFailedLogin(t *testing.T) {
	t.Parallel()
	calls := 0
	cluster := New(func(_ context.Context, path string, answer any) error {
		switch calls++; {
		case calls == 2:
			return unauthorized{}
		case strings.HasPrefix(path, "vhosts"):
			return json.Unmarshal([]byte(`[{"cluster_state":{"a":"running","b":"running"}}]`), answer)
		}
		return json.Unmarshal([]byte(`[{"name":"a","running":true,"partitions":["b"]},{"name":"b","running":true}]`), answer)
	}, "shop", "a")
	for i, fails := range []bool{false, true, false} {
		if nodes, err := cluster.Read(t.Context()); (err != nil) != fails || !fails && nodes.Split() == "" {
			t.Errorf("reading %d returned %+v (%v)", i, nodes, err)
		}
	}
}
