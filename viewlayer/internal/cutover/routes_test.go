package cutover

import "testing"

func TestRoutesAreComparedWithoutTheirWording(t *testing.T) {
	state := State{Routes: []Route{{`the binding of "q\"" to exchange "a"`, 1}}}
	for current, want := range map[Route]int{
		{`queue "q\"" on "a"`, 1}: 0,
		{`queue "q\"" on "a"`, 2}: 1,
		{`queue "q\"" on "b"`, 1}: 1,
	} {
		if got := state.ChangedRoutes([]Route{current}); len(got) != want {
			t.Errorf("with %v, these have changed: %v", current, got)
		}
	}
}
