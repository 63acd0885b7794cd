package topic

import (
	"strings"
	"testing"
	"time"
)

func TestCollidingNames(t *testing.T) {
	t.Parallel()
	c, dotted := openCatalog(openStore(t), time.Now), strings.Repeat("x.", 100)
	for _, name := range []string{"a.b", "a_b.c", dotted} {
		if _, err := c.Create(t.Context(), Spec{Namespace: "/", Name: name, Partitions: 1, AckPolicy: Retain}); err != nil {
			t.Fatal(err)
		}
	}
	for name, want := range map[string]string{
		"a_b": "a.b", "a.b_c": "a_b.c", "a.b": "", "a-b": "", "a_bc": "", "a_": "",
		strings.Repeat("x_", 100): dotted, strings.Repeat("x_", 101): "",
	} {
		if got, found := c.FindColliding("/", name); got != want || found != (want != "") {
			t.Errorf("%q collides with %q, want %q", name, got, want)
		}
	}
}
