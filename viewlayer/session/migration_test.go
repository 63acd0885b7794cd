package session

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
)

func TestRelayKeysMatchLittleMoreThanTheFilters(t *testing.T) {
	t.Parallel()
	long := strings.Repeat("x", 300)
	for name, row := range map[string]struct {
		fleet   string // the filter of more devices than there may be keys
		filters []string
		want    []string
	}{
		"few filters":  {"", []string{"a/+/c/d/e", "b/#", "$SYS/#"}, []string{"a.*.c.d.e", "b.#"}},
		"long filters": {"", []string{"a/b/" + long, "a/b/" + long + "y", "a/c"}, []string{"a.b.#", "a.c"}},
		"a long level": {"", []string{long}, []string{"#"}},
		"third level":  {"a/b/%d/set", []string{"a/b", "a/bb/c", "z/z"}, []string{"a.b", "a.b.#", "a.bb.#", "z.z"}},
		"second level": {"a/%d/set", []string{"+/b", "z"}, []string{"*.#", "a.#", "z"}},
		"first level":  {"d%d/set", nil, []string{"#"}},
		"a hidden dot": {"a/%d", []string{"a/v1.0"}, []string{"/", "a.#"}},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				n := newTestCluster(t, 1, nil).nodes[0]
				for i, filter := range row.filters {
					n.connect(fmt.Sprint("service-", i), 60, 1).subscribe(Subscription{Filter: filter})
				}
				for i := 0; row.fleet != "" && i <= relayedFiltersMax; i++ {
					n.connect(fmt.Sprint("device-", i), 60, 1).subscribe(Subscription{Filter: fmt.Sprintf(row.fleet, i)})
				}
				if keys := n.RelayKeys("/"); !slices.Equal(keys, row.want) {
					t.Errorf("the keys are %q, want %q", keys, row.want)
				}
			})
		})
	}
}
