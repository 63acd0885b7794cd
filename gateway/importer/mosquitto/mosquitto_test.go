package mosquitto

import (
	"context"
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/polylog-broker/polylog/gateway/importer"
	"github.com/polylog-broker/polylog/gateway/migration/importapi"
)

// answering returns an import whose node gives this answer to every call.
func answering(answer string) *Mosquitto {
	call := func(context.Context, string, string, []byte) ([]byte, error) { return []byte(answer), nil }
	return &Mosquitto{Job: &importer.Job{Call: call}, Vhost: "/", Passwords: []byte{}}
}

func TestRetainedMessagesThatANodePassesOverAreLeft(t *testing.T) {
	t.Parallel()
	for answer, want := range map[string]string{
		`{"warnings":["words"],"left":[{"object":"a","reason":"why"}]}`: "a: why",
	} {
		c := retainedCopy{Mosquitto: answering(answer)}
		err := c.store(t.Context(), make(importapi.Retained, 3))
		if left := c.Left(); err != nil || c.Done.Load() != 2 || !slices.Equal(left, []string{want}) {
			t.Errorf("%s: %d are imported and %q left (%v)", answer, c.Done.Load(), left, err)
		}
	}
}

func TestOnlyTheWarningOfUnknownUsersIsHeldBack(t *testing.T) {
	t.Parallel()
	for answer, want := range map[string][]string{
		`{"warnings":["line","users"],"file_warnings":["line"]}`: {"line"},
		`{"warnings":["users"],"file_warnings":[]}`:              nil,
		`{"warnings":["line","users"]}`:                          {"line", "users"},
	} {
		var got []string
		m := answering(answer)
		m.Warn = func(line string) { got = append(got, line) }
		if _, err := m.sendFile(t.Context(), http.MethodPut, "mosquitto-acl/v", nil); err != nil || !slices.Equal(got, want) {
			t.Errorf("%s: the warnings are %q (%v)", answer, got, err)
		}
	}
}

func TestASourceThatShowsNoCountsIsWarnedOf(t *testing.T) {
	t.Parallel()
	for want, values := range []map[string]int64{{sysUptime: 0}, nil} {
		m, warnings := answering(""), 0
		m.Warn = func(string) { warnings++ }
		m.leaveSessions(&sourceCounts{values: values})
		if warnings != want {
			t.Errorf("with the counts %v there are %d warnings", values, warnings)
		}
	}
}

func TestTopicsThatWouldRefuseTheDevicesAreNamed(t *testing.T) {
	t.Parallel()
	var got []string
	m := answering(`[{"name": "jobs", "kind": "queue"}, {"name": "unused", "kind": "queue"}, {"name": "auto", "kind": "implicit topic"},
		{"name": "open", "kind": "topic", "settings": {"mqtt.topic": "true"}}]`)
	m.Warn = func(line string) { got = append(got, line) }
	m.DryRun, m.Passwords, m.ACL = true, nil, []byte("topic jobs/1\ntopic jobs/2\ntopic auto/#\ntopic open\ntopic deny unused/#\n")
	if _, err := m.Run(t.Context()); err != nil || len(got) != 1 || !strings.HasPrefix(got[0], `the topic "jobs" exists`) {
		t.Errorf("the warnings are %q (%v)", got, err)
	}
}
