package auth

import (
	"errors"
	"net"
	"testing"

	"github.com/xdg-go/scram"
	"golang.org/x/crypto/bcrypt"

	"github.com/polylog-broker/polylog/gateway/config"
	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/vfs"
	"github.com/polylog-broker/polylog/viewlayer/access"
)

var local = access.Client{Remote: here}

// openLogins returns logins with the given value of the setting users, or with the built-in guest.
func openLogins(t testing.TB, users string, overrides ...config.Override) *Logins {
	t.Helper()
	if users != "" {
		overrides = append(overrides, config.Override{Key: "users", Value: users, From: "test"})
	}
	c, err := config.Load("", nil, overrides)
	if err != nil {
		t.Fatal(err)
	}
	store, err := logstore.Open(logstore.Options{FS: vfs.NewMem(), Dir: "log", SegmentBytes: 4 << 20})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { store.Close() })
	l, err := Open(Options{Store: store, Config: c})
	if err != nil {
		t.Fatal(err)
	}
	return l
}

func setHash(t testing.TB, l *Logins, name, hash, algorithm string) {
	t.Helper()
	password, err := ParseHash(hash, algorithm)
	if err == nil {
		_, err = l.table.SetUser(t.Context(), "admin", name, func(u *access.User, _ bool) error { password.Set(u); return nil })
	}
	if err != nil {
		t.Fatal(err)
	}
}

func admits(l *Logins, name, password string) bool {
	_, err := l.Password(name, password, local)
	return err == nil
}

func admitsBySCRAM(l *Logins, m access.Mechanism, name, password string) bool {
	c, _ := scram.HashGeneratorFcn(m.Hash()).NewClientUnprepped(name, password, "")
	client, server := c.NewConversation(), l.SCRAM(m, local, func(sent string) string { return sent })
	var answer []byte
	var id *access.Identity
	for id == nil {
		message, err := client.Step(string(answer))
		if err == nil {
			answer, id, err = server.Step([]byte(message))
		}
		if err != nil {
			return false
		}
	}
	_, err := client.Step(string(answer))
	return err == nil && client.Valid() && id.Name == name
}

// hashesOfSesame were made with Python's hashlib.
var hashesOfSesame = []struct{ hash, algorithm string }{
	{"AQL+/2N6UtS+xcKvleOP97AILKEuF+0aqSFiyFMiGNYx0sNn", ""},
	{"AQL+/zpC1m8VuyjyI8uyRgqV8moHOqIjf3QskxkIeQrpayCRzub4VV+c3gDJmZkSalrAkzCOtJe9jk0vNEoOQ4jPg2E=", RabbitSHA512},
	{"AQL+/8RI5B2kh+rb5pESOYYQIDM=", RabbitMD5},
	{"$6$dHdlbHZlIGJ5dGVz$zGKNFiwZoB916coT69qwT2jcixILbvY/jFUeoxNCi6HjCEk4HIEj4ntSuTwUqXDckx6rIjU+FCv5Kq5b/Cpa9A==", ""},
	{"$7$101$dHdlbHZlIGJ5dGVz$6OicygWkCHod3ADOJmoc0Nq0/W8Z3xTM4Vt7lnz515cgCLAvD2TzsohSU8byQgRjGGR8DMdaGiAEDsl0XO7rDg==", ""},
}

func TestHashesOfOtherBrokersLogInAndThenServeSCRAM(t *testing.T) {
	t.Parallel()
	l := openLogins(t, "")
	for i, h := range hashesOfSesame {
		name, m := string(rune('a'+i)), access.Mechanisms[i%2]
		setHash(t, l, name, h.hash, h.algorithm)
		if i == 0 && admitsBySCRAM(l, m, name, "sesame") {
			t.Error("SCRAM works without a verifier")
		}
		if admits(l, name, "sesam") || admits(l, name, "") || !admits(l, name, "sesame") || !admitsBySCRAM(l, m, name, "sesame") {
			t.Errorf("%+v is checked wrongly", h)
		}
		if admits(l, "unknown"+name, "sesame") {
			t.Error("the decoy's password lets an unknown user in")
		}
	}
}

func TestAFormerPasswordStopsWorking(t *testing.T) {
	t.Parallel()
	l, slow := openLogins(t, ""), hashesOfSesame[4]
	if setHash(t, l, "app", slow.hash, ""); !admits(l, "app", "sesame") {
		t.Fatal("the password is refused")
	}
	v := deriveVerifier(access.SCRAMSHA512, "new", []byte("salt"), access.RoundsMin)
	v.Derived = false
	if err := l.table.SetVerifiers(t.Context(), "admin", "app", map[access.Mechanism]*access.Verifier{access.SCRAMSHA512: &v}); err != nil {
		t.Fatal(err)
	}
	if admits(l, "app", "sesame") || admitsBySCRAM(l, access.SCRAMSHA256, "app", "sesame") || !admits(l, "app", "new") {
		t.Error("the cache or a derived verifier has outlived the password")
	}
}

func TestEachMechanismIsSetAndDeletedByItself(t *testing.T) {
	t.Parallel()
	const sha256, sha512 = access.SCRAMSHA256, access.SCRAMSHA512
	l := openLogins(t, "")
	change := func(m access.Mechanism, password string) {
		var v *access.Verifier
		if password != "" {
			v = new(deriveVerifier(m, password, []byte("salt"), access.RoundsMin))
			v.Derived = false
		}
		if err := l.table.SetVerifiers(t.Context(), "admin", "app", map[access.Mechanism]*access.Verifier{m: v}); err != nil {
			t.Fatal(err)
		}
	}
	password, _ := NewPassword("first")
	if _, err := l.table.SetUser(t.Context(), "admin", "app", func(u *access.User, _ bool) error { password.Set(u); return nil }); err != nil {
		t.Fatal(err)
	}
	change(sha256, "")
	if !admits(l, "app", "first") || !admitsBySCRAM(l, sha512, "app", "first") || admitsBySCRAM(l, sha256, "app", "first") {
		t.Error("a deletion has not taken exactly its mechanism")
	}
	if change(sha512, ""); admits(l, "app", "first") {
		t.Error("the password has outlived the last credential")
	}
	change(sha512, "one")
	change(sha256, "two")
	if !admitsBySCRAM(l, sha512, "app", "one") || !admitsBySCRAM(l, sha256, "app", "two") || !admits(l, "app", "one") || !admits(l, "app", "two") {
		t.Error("one mechanism's password has replaced that of the other")
	}
}

func TestGuestIsLocalAndCanBeDeleted(t *testing.T) {
	t.Parallel()
	l := openLogins(t, "")
	_, err := l.Password("guest", "guest", access.Client{Remote: &net.TCPAddr{IP: net.IPv4(192, 0, 2, 1)}})
	if !errors.As(err, new(*LoopbackError)) || !admitsBySCRAM(l, access.SCRAMSHA256, "guest", "guest") || !admits(l, "guest", "guest") {
		t.Errorf("from elsewhere: %v", err)
	}
	if err := l.table.DeleteUser(t.Context(), "admin", "guest"); err != nil {
		t.Fatal(err)
	}
	if admits(l, "guest", "guest") || admitsBySCRAM(l, access.SCRAMSHA256, "guest", "guest") {
		t.Error("the deleted guest logs in")
	}
}

func TestUsersOfTheFileHaveTagsAndPermissions(t *testing.T) {
	t.Parallel()
	l := openLogins(t, `[{name: app, password: x, tags: [monitoring], permissions: [{read: "^in"}]}, {name: all, password: y}]`)
	id, err := l.Password("app", "x", local)
	if err != nil || admits(l, "guest", "guest") {
		t.Fatalf("app: %v, or guest logs in", err)
	}
	p := l.table.Principal(id, "/", "")
	if !p.HasTag(access.TagManagement) || !p.May(access.Read, access.QueueNamed("in")) || p.May(access.Create, access.QueueNamed("in")) {
		t.Errorf("app has %+v", l.table.Permissions("app", ""))
	}
	if p := l.table.Principal(access.Identity{Name: "all"}, "/", ""); !p.IsUnrestricted() || p.HasTag(access.TagManagement) {
		t.Error("a user without these keys has not all rights and no tag")
	}
}

func FuzzHashAndSCRAM(f *testing.F) {
	for _, h := range hashesOfSesame {
		f.Add(h.hash, h.algorithm)
	}
	f.Add("n,,n=guest,r=abc", "c=biws,r=abc,p=AAAA")
	l := openLogins(f, "")
	f.Fuzz(func(t *testing.T, first, second string) {
		if p, err := ParseHash(first, second); err == nil && p.hash != first {
			t.Errorf("the hash %q became %q", first, p.hash)
		}
		c := l.SCRAM(access.SCRAMSHA256, local, func(sent string) string { return sent })
		for _, message := range []string{first, second, second} {
			if _, id, _ := c.Step([]byte(message)); id != nil {
				t.Errorf("%q logs in", message)
			}
		}
	})
}

func TestOnlyASubjectHasOtherSpellings(t *testing.T) {
	t.Parallel()
	for from, want := range map[string]bool{"subject": true, "common_name": false} {
		l := openLogins(t, "", config.Override{Key: "tls.name_from", Value: from, From: "test"})
		setHash(t, l, "street=x", guestHash, RabbitSHA256)
		if _, err := l.Certificate("STREET=x", local); (err == nil) != want {
			t.Errorf("by %s: %v", from, err)
		}
	}
}

func TestTheDefaultGuestIsNoLoginHoweverItIsWritten(t *testing.T) {
	t.Parallel()
	hashed := func(password string) string {
		hash, _ := bcrypt.GenerateFromPassword([]byte(password), bcrypt.MinCost)
		return `password_hash: "` + string(hash) + `"`
	}
	for fields, isLogin := range map[string]bool{
		"password: guest": false, "password: guest, tags: [administrator]": false, hashed("guest"): false,
		"password: other": true, hashed("other"): true, hashed("guest") + ", loopback_only: false": true,
	} {
		if openLogins(t, "[{name: guest, "+fields+"}]").Table().HasLogins() != isLogin {
			t.Errorf("guest with %s is a login: %v", fields, !isLogin)
		}
	}
}
