package authbackend

import (
	"errors"
	"fmt"
	"io"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/go-ldap/ldap/v3"

	"github.com/polylog-broker/polylog/e2e/sim"
	"github.com/polylog-broker/polylog/gateway/config"
)

func TestBindsBackOffAfterARejection(t *testing.T) {
	sim.Needed(t)
	g := bindGuard{turn: make(chan struct{}, 1)}
	var binds atomic.Int64
	crowd := func(secret bindSecret, answer error) {
		var all sync.WaitGroup
		for range 20 {
			all.Go(func() {
				err := g.try(t.Context(), secret, func() error { binds.Add(1); time.Sleep(time.Millisecond); return answer })
				if (err == nil) != (answer == nil) {
					t.Errorf("got %v, want %v", err, answer)
				}
			})
		}
		all.Wait()
	}
	crowd(bindSecret{"old", 1}, nil)
	binds.Store(0)
	for range 120 {
		time.Sleep(10 * time.Second)
		crowd(bindSecret{"old", 1}, ldap.NewError(ldap.LDAPResultInvalidCredentials, io.EOF))
	}
	if binds.Load() != 3 {
		t.Errorf("%d binds in 20 minutes", binds.Load())
	}
	crowd(bindSecret{"old", 2}, nil)

	binds.Store(0)
	for range 30 {
		time.Sleep(10 * time.Second)
		crowd(bindSecret{"mistyped", 3}, ldap.NewError(ldap.LDAPResultInvalidCredentials, errors.New("AcceptSecurityContext error, data 52e, v1db1")))
	}
	if binds.Load() != 1 {
		t.Errorf("%d binds with a wrong password in 5 minutes", binds.Load())
	}
}

func TestAPauseAfterARejectedBindBlamesNoServer(t *testing.T) {
	d := &directory{LDAPLogins: config.LDAPLogins{URLs: []string{"ldap://127.0.0.1:1", "ldap://127.0.0.1:2"}}}
	rejection := d.binds.record(bindSecret{}, ldap.NewError(ldap.LDAPResultInvalidCredentials, io.EOF))
	if err := d.withConnection(t.Context(), nil); err != rejection {
		t.Errorf("got %v, want %v", err, rejection)
	}
}

func TestDirectoryNamesComeFromTheEntry(t *testing.T) {
	t.Parallel()
	entry := ldap.NewEntry("cn=x", map[string][]string{"sAMAccountName": {"JSmith"}, "userPrincipalName": {"Jo@Shop.example"}, "objectGUID": {"\x01"}})
	for want, c := range map[string]config.LDAPLogins{
		"01 [Jo@Shop.example Jo] true": {UserFilter: "(userPrincipalName=${username}@shop.example)"},
		"01 [JSmith Jo] true":          {UserDN: "${username}@shop.example"},
		"01 [JSmith] false":            {UserDN: "${username}@other.example"},
		"01 [JSmith Jo] false":         {UserFilter: "(|(sAMAccountName=${username})(userPrincipalName=${username}@shop.example))"},
	} {
		d, err := newDirectory(c, nil, nil)
		if err != nil {
			t.Fatal(err)
		}
		if u := d.userOf(entry); fmt.Sprintf("%s %v %v", u.ID, u.Names(), u.HasName("jo")) != want {
			t.Errorf("got %+v, want %s", u, want)
		}
	}
}

func TestActiveDirectoryAccountsExpire(t *testing.T) {
	t.Parallel()
	now := time.Date(2020, 1, 1, 0, 0, 0, 0, time.UTC)
	for values, want := range map[[2]string]bool{
		{"", ""}: false, {"512", "0"}: false, {"512", "9223372036854775807"}: false, {"514", "0"}: true,
		{"512", "132223104000000000"}: true, {"512", "132223104010000000"}: false,
	} {
		if isInactive(ldap.NewEntry("", map[string][]string{"userAccountControl": values[:1], "accountExpires": values[1:]}), now) != want {
			t.Errorf("%v: want %v", values, want)
		}
	}
}

func TestActiveDirectoryPrimaryGroupMustPassTheFilter(t *testing.T) {
	t.Parallel()
	for filter, want := range map[string]string{
		"(&(cn=mq-*)(member=${dn}))":          "(&(cn=mq-*)(distinguishedName=cn=all))",
		"(member:" + inChainRule + ":=${dn})": "(|(distinguishedName=cn=all)(member:" + inChainRule + ":=cn=all))",
		"(|(Member=${dn})(managedBy=${dn}))":  "(|(distinguishedName=cn=all)(managedBy=cn=ann))",
	} {
		d := &directory{LDAPLogins: config.LDAPLogins{GroupFilter: filter}}
		if got := d.primaryFilter("ann", "cn=ann", "cn=all"); got != want {
			t.Errorf("%s becomes %s", filter, got)
		}
	}
}
