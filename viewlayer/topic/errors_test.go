package topic

import (
	"strings"
	"testing"
)

func TestACreatorLearnsThatDevicesHaveItsTopic(t *testing.T) {
	for existing, want := range map[*Topic]bool{
		{Implicit: ImplicitMQTT}:  true,
		{Implicit: ImplicitKafka}: false,
		{}:                        false,
		{Implicit: ImplicitMQTT, Config: map[string]string{ConfigMQTT: "false"}}: false,
	} {
		if text := (&ExistsError{existing}).Error(); strings.Contains(text, "devices can read") != want {
			t.Errorf("%+v: %s", existing, text)
		}
	}
}
