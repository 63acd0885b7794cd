package server

import (
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/sr"

	"github.com/polylog-broker/polylog/logstore/seed"
	"github.com/polylog-broker/polylog/viewlayer/message"
	"github.com/polylog-broker/polylog/viewlayer/session"
)

// deaf is the sink of a session without subscriptions.
type deaf struct{}

func (deaf) HasCapacity() bool          { return false }
func (deaf) Send(session.Delivery) bool { return false }
func (deaf) Release(uint16)             {}
func (deaf) Disconnect(error)           {}

// storeOneKindEach stores something in vhosts that are named after what they get.
func storeOneKindEach(b registryBroker) {
	b.manage("PUT", "queues/queue/q", `{"durable":true}`)
	b.manage("PUT", "exchanges/exchange/x", `{"type":"direct","durable":true}`)
	b.manage("PUT", "policies/policy/p", `{"pattern":"","definition":{"max-length":1}}`)
	b.manage("PUT", "permissions/grant/app", `{"configure":"","write":"","read":""}`)
	b.register(b.client("guest", "/vhosts/schema"), "s", sr.Schema{Schema: `"string"`})

	s, _, err := b.views.sessions.Connect(session.Request{Namespace: "session", ClientID: "c", Expiry: session.Forever, Sink: deaf{}})
	b.must(err)
	s.Close(session.Forever, true)

	s, _, err = b.views.sessions.Connect(session.Request{Namespace: "retained", ClientID: "c", Sink: deaf{}})
	b.must(err)
	b.must(s.Publish([]session.Incoming{{Message: message.MQTT{Topic: []byte("t"), Payload: []byte("x"), Retain: true}}}))
	s.Close(0, true)

	t, err := b.views.topics.Create(b.t.Context(), aTopic("t"))
	b.must(err)
	inGroup := *t
	inGroup.Namespace = "group"
	txn, err := b.views.groups.Committing("g", &inGroup, 0, []int64{0})
	b.must(err)
	_, err = b.store.Commit(b.t.Context(), txn)
	b.must(err)
}

func TestAVhostThatLeftTheSettingsIsDeleted(t *testing.T) {
	t.Parallel()
	dir := filepath.Join(t.TempDir(), "data")
	start := func(vhosts ...string) registryBroker {
		c := configure(t, settings{"data": dir, "schemas.listen": "127.0.0.1:0"})
		c.Vhosts = vhosts
		return registryBroker{launch(t, Options{Config: c})}
	}
	expectWarning := func(b registryBroker, want string) {
		t.Helper()
		const warning = "does not serve"
		seed.Await(t, "the warning", func() bool { return want == "" || b.logs.FilterMessageSnippet(warning).Len() > 0 })
		got, isReady := "", false
		for _, line := range b.logs.All() {
			isReady = isReady || line.Message == "ready"
			if !strings.Contains(line.Message, warning) {
				continue
			}
			if !isReady {
				t.Error("the start has waited for the search for unserved vhosts")
			}
			got += fmt.Sprint(line.ContextMap()["vhosts"])
		}
		if got != want {
			t.Errorf("the log names the unserved vhosts %q, want %q", got, want)
		}
	}
	expectDeletion := func(b registryBroker, user, vhost string, want int) {
		t.Helper()
		if status, answer := b.call("http", user, "DELETE", "/api/vhosts/"+strings.ReplaceAll(vhost, "/", "%2F"), ""); status != want {
			t.Errorf("%s deletes %s: %d %s, want %d", user, vhost, status, answer, want)
		}
	}
	left := []string{"/", "exchange", "grant", "group", "policy", "queue", "retained", "schema", "session"}
	b := start(append([]string{"kept", "empty"}, left...)...)
	b.manage("PUT", "users/app", `{"password":"app","tags":"monitoring,policymaker"}`)
	b.manage("PUT", "queues/kept/q", `{"durable":true}`)
	storeOneKindEach(b)
	expectWarning(b, "")
	b.must(b.end())

	b = start("kept")
	expectWarning(b, fmt.Sprint(left))
	expectDeletion(b, "guest", "kept", 400)
	expectDeletion(b, "guest", "empty", 404)
	expectDeletion(b, "app", "queue", 401)
	// "/" is last. It has the topic of the group's offset, without which a sweep may remove the group.
	for _, name := range slices.Backward(left) {
		expectDeletion(b, "guest", name, 204)
		expectDeletion(b, "guest", name, 404)
		b.must(b.views.logins.Table().ForgetVhost(t.Context(), name)) // the mark would hide what is left
	}
	if names, err := b.stats.UnservedVhosts(); len(names) > 0 || err != nil {
		t.Errorf("after their deletion, the vhosts %q have data (%v)", names, err)
	}
	topics, err := b.views.topics.All()
	b.must(err)
	var stay []string
	for _, found := range topics {
		stay = append(stay, found.Namespace+" "+found.Name)
	}
	if want := []string{"/ __claims", "kept q"}; !slices.Equal(stay, want) {
		t.Errorf("the topics %q are left, want %q", stay, want)
	}
}

func TestAnOldDeletionSparesAVhostThatTheSettingsBroughtBack(t *testing.T) {
	t.Parallel()
	dir := filepath.Join(t.TempDir(), "data")
	start := func(vhosts ...string) registryBroker {
		c := configure(t, settings{"data": dir})
		c.Vhosts = vhosts
		return registryBroker{launch(t, Options{Config: c})}
	}
	b := start("/")
	b.manage("PUT", "vhosts/v", "{}")
	b.manage("DELETE", "vhosts/v", "")
	b.must(b.end())

	b = start("/", "v")
	b.manage("PUT", "queues/v/newer", `{"durable":true}`)
	b.must(b.end())

	b = start("/")
	b.manage("PUT", "vhosts/v", "{}") // it finishes a deletion that is still marked
	if _, err := b.views.topics.Find("v", "newer"); err != nil {
		t.Errorf("the queue that was declared after the deletion: %v", err)
	}
}
