package server

import (
	"slices"
	"testing"
)

func TestOnlyClusterNodesWithSmallHeapsCollectLessOften(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		clustered bool
		env       map[string]string
		want      []int
	}{
		{true, nil, []int{200, 100, 200}},
		{false, nil, nil},
		{true, map[string]string{"GOGC": "50"}, nil},
		{true, map[string]string{"GOMEMLIMIT": "off"}, nil},
	} {
		var got []int
		tune := newGCTuner(c.clustered, func(name string) string { return c.env[name] }, func(percent int) int {
			got = append(got, percent)
			return 0
		})
		for _, mib := range []int64{20, 40, 64, 900, 30} {
			tune(mib << 20)
		}
		if !slices.Equal(got, c.want) {
			t.Errorf("clustered %v with %v sets the percentages %v, want %v", c.clustered, c.env, got, c.want)
		}
	}
}
