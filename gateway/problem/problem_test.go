package problem

import (
	"strings"
	"testing"
)

func TestFactsStayTextInASentence(t *testing.T) {
	t.Parallel()
	k := Kind{Says: "{name} in {vhost} lost {dead letters}: {detail}."}
	got := k.Say(Facts{Name: "a\x1b{vhost}\xff", Vhost: "/", Count: 1, Detail: "{name}"})
	if want := `"a\x1b{vhost}\xff" in "/" lost 1 dead letter: {name}.`; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
	long := strings.Repeat("x\n", 1<<15)
	got = k.Say(Facts{Name: long, Vhost: long, Detail: long, Count: 2})
	if len(got) > 10*textMax || strings.Contains(got, "\n") || !strings.Contains(got, "lost 2 dead letters") {
		t.Errorf("long facts give %d bytes: %.80q", len(got), got)
	}
}
