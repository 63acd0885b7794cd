package queue

import "testing"

func (s *stand) declareTransient(passive bool) error {
	_, err := s.v.Declare(s.t.Context(), Declaration{Namespace: "/", Name: "jobs", Passive: passive})
	return err
}

func TestATransientQueueGoesWithTheLastNodeThatDeclaredIt(t *testing.T) {
	t.Parallel()
	for _, deaths := range [][]string{{"n1", "n2", "n3"}, {"n3", "n2", "n1"}, {"n3", "n1", "n2"}} {
		c := newCrowd(t, "n1", "n2", "n3", "n4")
		leader, dead := c.nodes["n4"], map[string]bool{}
		for _, name := range []string{"n1", "n2", "n3", "n2"} {
			leader.check(c.nodes[name].declareTransient(false))
		}
		for i, name := range deaths {
			c.dead(c.kill(name))
			dead[name] = true
			leader.check(leader.v.Reap(t.Context(), func(node string, _ uint64) bool { return dead[node] }))
			if err := leader.declareTransient(true); isUnknown(err) != (i == 2) {
				t.Errorf("after the end of %v, a passive declaration gives %v", deaths[:i+1], err)
			}
		}
		if n := leader.store.Count(redeclaredPrefix); n > 0 {
			t.Errorf("%d keys outlive the queue", n)
		}
	}
}

func TestADeclarationStopsADeletionThatWasDecidedBeforeIt(t *testing.T) {
	t.Parallel()
	c := newCrowd(t, "n1", "n2", "n3", "n4")
	leader := c.nodes["n4"]
	for _, name := range []string{"n1", "n2"} {
		leader.check(c.nodes[name].declareTransient(false))
		c.dead(c.kill(name))
	}
	leader.check(leader.v.Reap(t.Context(), func(node string, _ uint64) bool {
		if node == "n2" { // the leader has read the list of nodes
			leader.check(c.nodes["n3"].declareTransient(false))
		}
		return node != "n3"
	}))
	leader.check(leader.declareTransient(true))
}
