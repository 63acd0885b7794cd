package rabbitmq

import (
	"encoding/json"
	"strings"
	"testing"
)

func TestAnExchangeThatReachesAStreamByItsAlternateIsNamed(t *testing.T) {
	t.Parallel()
	var file definitions
	if err := json.Unmarshal([]byte(`{
		"exchanges": [
			{"vhost": "/", "name": "rest", "arguments": []},
			{"vhost": "/", "name": "shop", "arguments": {"alternate-exchange": "rest"}},
			{"vhost": "/", "name": "front"}, {"vhost": "/", "name": "ruled"}, {"vhost": "/", "name": "other"},
			{"vhost": "all", "name": "any"},
			{"vhost": "elsewhere", "name": "ruled", "arguments": {"alternate-exchange": "rest"}}],
		"policies": [
			{"vhost": "/", "pattern": "^ruled", "apply-to": "exchanges", "definition": {"alternate-exchange": "rest"}},
			{"vhost": "/", "pattern": "", "apply-to": "queues", "definition": {"alternate-exchange": "rest"}},
			{"vhost": "all", "pattern": "", "definition": {"alternate-exchange": "rest"}}],
		"bindings": [
			{"vhost": "/", "source": "rest", "destination": "log", "destination_type": "queue"},
			{"vhost": "/", "source": "front", "destination": "shop", "destination_type": "exchange"}]
	}`), &file); err != nil {
		t.Fatal(err)
	}
	got := strings.Join(file.upstream().exchangesBefore([]place{{"queue", "/", "log"}}), ", ")
	if want := "'rest', 'shop', 'ruled', 'front'"; strings.ReplaceAll(got, " in vhost '/'", "") != want {
		t.Errorf("the exchanges are %s, want %s", got, want)
	}
	if got := file.upstream().exchangesBefore([]place{{"exchange", "all", "rest"}}); len(got) != 1 {
		t.Errorf("a policy with an empty pattern leads from %v", got)
	}
}
