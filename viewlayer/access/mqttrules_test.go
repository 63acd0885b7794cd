package access

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/vfs"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// tableWithMQTTRules has the users ann and app. Only app has a permission.
func tableWithMQTTRules(t *testing.T, acl MQTTACL) *Table {
	store, err := logstore.Open(logstore.Options{Dir: "log", FS: vfs.NewMem()})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { store.Close() })
	table, err := Open(Options{
		Store: store, Vhosts: []string{"/"}, Users: []User{{Name: "ann"}, {Name: "app"}},
		Permissions: []Permission{everything("app", "/")}, Now: time.Now, AfterFunc: time.AfterFunc,
		Anonymous: AnonymousOptions{Allowed: []string{"mqtt"}},
	})
	if err == nil {
		err = table.SetMQTTACL(t.Context(), "test", "/", acl)
	}
	if err != nil {
		t.Fatal(err)
	}
	return table
}

func TestMQTTRulesAreKeyRulesOfTheTopicExchange(t *testing.T) {
	t.Parallel()
	for _, unrelated := range []int{0, 2 * fewRules} { // many rules are indexed
		own := []MQTTRule{
			{MQTTReadWrite, "a/#"}, {MQTTDeny, "a/x/secret"}, {MQTTRead, "+/news"}, {MQTTWrite, "v1.2/+"},
			{MQTTWrite, "all/mine"}, {MQTTDeny, "$hidden/old"}, {MQTTRead, "+/old"},
		}
		for i := range unrelated {
			own = append(own, MQTTRule{MQTTWrite, fmt.Sprintf("other/%d/+", i)})
		}
		patterns := []MQTTRule{{MQTTReadWrite, "dev/%u/#"}, {MQTTWrite, "id/%c"}, {MQTTDeny, "all/#"}, {MQTTWrite, "all/+"}}
		table := tableWithMQTTRules(t, MQTTACL{"ann": own, Everyone: patterns})
		ann := table.Principal(Identity{Name: "ann"}, "/", "")
		for right, keys := range map[Right]string{
			Publish: "a a.b.c !a.x.secret !b.news v1/2.x !v1.2.x dev.ann.1 !dev.app.1 !id. all.mine !all.else !",
			Read:    "a.b.# a.b.#.c a.* !a.# !a.*.secret !a.#.z *.news !#.news !*.old dev.ann.# !dev.*.1 !v1/2.x !# !",
		} {
			for key := range strings.FieldsSeq(keys) {
				key, refused := strings.CutPrefix(key, "!")
				if ann.MayUseKey(right, MQTTExchange, key) == refused || !ann.MayUseKey(right, "another", key) {
					t.Errorf("%v with the key %q: want refused = %v", right, key, refused)
				}
			}
		}
		if !ann.May(Publish|Read, Exchange(MQTTExchange)) || ann.May(Publish, Exchange("amq.direct")) || ann.May(Read, TopicNamed("a")) {
			t.Error("the rules do not give exactly the use of amq.topic")
		}
		if !table.Principal(Identity{Name: "app"}, "/", "c").IsUnrestricted() {
			t.Error("patterns narrow a user who has a permission and no rules")
		}
	}
}

func TestMQTTRulesCloseMQTTTopicsToAPermissionUntilTheyAreRemoved(t *testing.T) {
	t.Parallel()
	table := tableWithMQTTRules(t, MQTTACL{"app": nil, AnonymousName: nil})
	sensors := Topic(&topic.Topic{Name: "sensors", Implicit: topic.ImplicitMQTT})
	for _, limited := range []bool{true, false} {
		for _, id := range []Identity{{Name: "app"}, {Name: AnonymousName, Anonymous: true}} {
			p := table.Principal(id, "/", "c")
			if p.May(Read, sensors) == limited || p.MayMQTTRead([]byte("sensors/1")) == limited || !p.May(Read, TopicNamed("orders")) {
				t.Errorf("%s: want limited = %v", id.Name, limited)
			}
		}
		if err := table.SetMQTTACL(t.Context(), "test", "/", nil); err != nil || len(table.MQTTACL("/")) > 0 {
			t.Fatalf("the rules are not removed: %v", err)
		}
	}
}
