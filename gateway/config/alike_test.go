package config

import "testing"

func TestSettingsThatNodesCompareExist(t *testing.T) {
	values := Default().Alike()
	for _, key := range alike {
		if values[key] == "" {
			t.Errorf("%s is no key, or has no value to compare", key)
		}
	}
}
