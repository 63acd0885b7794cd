package config

import (
	"maps"
	"testing"
)

func TestSettingsThatNodesCompareExist(t *testing.T) {
	values := Default().Alike()
	for _, key := range alike {
		if values[key] == "" {
			t.Errorf("%s is no key, or has no value to compare", key)
		}
	}
}

func TestNodesCompareTheirUsersWithoutPasswords(t *testing.T) {
	t.Parallel()
	digest := func(users ...User) string { return (&Config{Users: users}).Alike()["users"] }
	ann, bob := User{Name: "ann", Password: "one"}, User{Name: "bob", Password: "two"}
	if a, b := digest(ann, bob), digest(bob, User{Name: "ann", Password: "three"}); a != b {
		t.Errorf("another order and another password give %s and %s", a, b)
	}
	for _, other := range []User{{Name: "cy"}, {Name: "bob", Tags: []string{"administrator"}}, {Name: "bob", Permissions: []Permission{{Vhost: "/"}}}} {
		if digest(ann, bob) == digest(ann, other) {
			t.Errorf("%+v passes for bob", other)
		}
	}
}

func TestTheAckPolicyIsNotComparedWithThatOfOlderNodes(t *testing.T) {
	t.Parallel()
	c := Default()
	c.Queue.AckPolicy = "delete"
	if _, has := c.Alike()["queue.ack_policy"]; has || maps.Equal(c.Alike(), Default().Alike()) {
		t.Errorf("the nodes compare %v", c.Alike())
	}
}
