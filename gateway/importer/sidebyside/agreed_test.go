package sidebyside

import (
	"context"
	"encoding/json"
	"testing"

	"github.com/polylog-broker/polylog/gateway/migration/importapi"
)

func TestMigrationKeepsItsSourceIDWhenTheUserChanges(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ stored, source, want string }{
		{"", Unidentified, Unidentified}, {"a", Unidentified, "a"}, {Unidentified, "a", Unidentified}, {"a", "a", "a"}, {"a", "b", ""},
	} {
		node := side{Broker: &Broker{Call: func(context.Context, string, string, []byte) ([]byte, error) {
			return json.Marshal(importapi.Agreed{Source: c.stored})
		}}}
		a, err := loadAgreed(t.Context(), node, c.source)
		if (err != nil) != (c.want == "") || err == nil && a.source != c.want {
			t.Errorf("%+v gives %+v (%v)", c, a, err)
		}
	}
}
