package cli

import (
	"context"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/polylog-broker/polylog/cluster"
)

func TestTheStatusSaysWhetherTheOrderHasALeader(t *testing.T) {
	t.Parallel()
	for leader, want := range map[string]string{"n1-a": "3 copies, first copy on n1-a\n", "": "3 copies, no leader\n"} {
		var out strings.Builder
		err := printStatus(&out, &cluster.Status{Order: cluster.OrderStatus{Copies: 3, Leader: leader}})
		if err != nil || !strings.Contains(out.String(), want) {
			t.Errorf("the status is %q, with the error %v", out.String(), err)
		}
	}
}

func TestAChangeWithoutAnAnswerMayStillTakeEffect(t *testing.T) {
	t.Parallel()
	node := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) }))
	mayTakeEffect := func(args ...string) bool {
		var out strings.Builder
		env := Env{Stdout: &out, Stderr: &out}
		if Dispatch(t.Context(), env, clusterCommands(), append(args, "-http", node.Listener.Addr().String())) != ExitFailed {
			t.Errorf("%q has not failed: %s", args, out.String())
		}
		if !strings.Contains(out.String(), "http.listen") { // another protocol's port hangs up too
			t.Errorf("%q does not ask about the port: %s", args, out.String())
		}
		return strings.Contains(out.String(), "may still take effect")
	}
	if !mayTakeEffect("remove", "n2") || mayTakeEffect("status") {
		t.Error("a request without an answer is described wrongly")
	}
}

func TestStatusDoesNotLetAStartingNodeLead(t *testing.T) {
	var out strings.Builder
	n2 := cluster.MemberStatus{Member: cluster.Member{Name: "n2", Live: true}, Phase: "starting"}
	err := printStatus(&out, &cluster.Status{Leader: "n2", Members: []cluster.MemberStatus{n2}})
	if got := out.String(); err != nil || !strings.Contains(got, "starting") || strings.Contains(got, "leads") {
		t.Errorf("got %v and\n%s", err, got)
	}
}

// interrupter ends a context at the first write, as a user does who presses Ctrl-C on reading it.
type interrupter struct {
	strings.Builder
	interrupt context.CancelFunc
}

func (i *interrupter) Write(p []byte) (int, error) {
	i.interrupt()
	return i.Builder.Write(p)
}

func TestAnInterruptedAddDoesNotClaimATimeout(t *testing.T) {
	t.Parallel()
	node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { _, _ = w.Write([]byte("{}")) }))
	defer node.Close()
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	out := &interrupter{interrupt: cancel}
	args := []string{"add", "n4", "127.0.0.1:7004", "-http", node.Listener.Addr().String()}
	status := Dispatch(ctx, Env{Stdout: out, Stderr: out}, clusterCommands(), args)
	if status != ExitFailed || !strings.Contains(out.String(), "was interrupted") {
		t.Errorf("the exit status is %d, after:\n%s", status, out)
	}
}
