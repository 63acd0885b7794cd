package auth

import (
	"errors"
	"net"
	"strings"
	"sync"
	"testing"

	"golang.org/x/crypto/bcrypt"

	"github.com/polylog-broker/polylog/gateway/config"
)

var (
	here = &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1), Port: 1}
)

func hashed(t *testing.T, password string) string {
	t.Helper()
	h, err := bcrypt.GenerateFromPassword([]byte(password), bcrypt.MinCost)
	if err != nil {
		t.Fatal(err)
	}
	return string(h)
}

func isPresent() bool { return true }

func TestOnlyAUsersOwnPasswordIsAccepted(t *testing.T) {
	t.Parallel()
	us := New([]config.User{{Name: "guest", Password: "guest"}, {Name: "app", PasswordHash: hashed(t, "secret")}})
	for _, c := range []struct {
		user, password string
		want           error
	}{
		{"guest", "guest", nil},
		{"guest", "gues", ErrCredentials},
		{"guest", "", ErrCredentials},
		{"app", "secret", nil},
		{"app", "Secret", ErrCredentials},
		{"app", "", ErrCredentials},
		{"app", strings.Repeat("x", 100), ErrCredentials},
		{"nobody", "secret", ErrCredentials}, // also when it is the password that the decoy has
		{"", "", ErrCredentials},
	} {
		for range 2 { // the second time from memory
			if err := us.checkPassword(c.user, c.password, isPresent); !errors.Is(err, c.want) {
				t.Errorf("%q with the password %q: %v, want %v", c.user, c.password, err, c.want)
			}
		}
	}
}

func TestNobodyCanLogInWithoutUsers(t *testing.T) {
	t.Parallel()
	for _, password := range []string{"", "guest"} {
		if err := New(nil).checkPassword("", password, isPresent); !errors.Is(err, ErrCredentials) {
			t.Errorf("password %q: %v", password, err)
		}
	}
}

func TestProvedPasswordIsForgottenByNoWrongOne(t *testing.T) {
	t.Parallel()
	us := New([]config.User{{Name: "app", PasswordHash: hashed(t, "secret")}})
	var wg sync.WaitGroup
	for range 20 {
		wg.Go(func() {
			if err := us.checkPassword("app", "secret", isPresent); err != nil {
				t.Errorf("the right password: %v", err)
			}
			if err := us.checkPassword("app", "secret2", isPresent); err == nil {
				t.Error("a wrong password is taken")
			}
		})
	}
	wg.Wait()
	us.byName["app"].PasswordHash = "gone" // what is proved needs no hash any more
	if err := us.checkPassword("app", "secret", isPresent); err != nil {
		t.Errorf("a password that was proved is hashed again: %v", err)
	}
}
