package auth

import (
	"errors"
	"fmt"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/polylog-broker/polylog/gateway/config"
)

// slowUsers returns two users on one processor, whose hashes are their passwords and take 50 ms.
// It also returns the list of the passwords that were hashed.
func slowUsers() (*Users, *[]string) {
	us := New([]config.User{{Name: "fleet", PasswordHash: "f"}, {Name: "app", PasswordHash: "a"}})
	var hashed []string
	us.hashing = make(chan struct{}, 1)
	us.compare = func(hash, password []byte) error {
		hashed = append(hashed, string(password))
		if time.Sleep(50 * time.Millisecond); string(hash) != string(password) {
			return errors.New("mismatch")
		}
		return nil
	}
	return us, &hashed
}

func TestDevicesWithOnePasswordCostOneHash(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		us, hashed := slowUsers()
		var devices sync.WaitGroup
		for i := range 300 {
			name, password := []string{"fleet", "fleet", "nobody"}[i%3], []string{"f", "old", "f"}[i%3]
			devices.Go(func() {
				if err := us.checkPassword(name, password, isPresent); (err == nil) != (i%3 == 0) {
					t.Errorf("%s with %s: %v", name, password, err)
				}
			})
		}
		if devices.Wait(); len(*hashed) != 3 {
			t.Errorf("%d hashes, want 3", len(*hashed))
		}
	})
}

func TestLoginsOfOneUserHoldUpNoOther(t *testing.T) {
	for _, present := range []bool{true, false} {
		synctest.Test(t, func(t *testing.T) {
			us, hashed := slowUsers()
			var devices sync.WaitGroup
			for i := range 100 {
				devices.Go(func() {
					if us.checkPassword("fleet", fmt.Sprint(i), func() bool { return present }) == nil {
						t.Error("a wrong password is taken")
					}
				})
			}
			synctest.Wait()
			err := us.checkPassword("app", "a", isPresent)
			devices.Wait() // they append to hashed
			if err != nil || slices.Index(*hashed, "a") != 1 {
				t.Errorf("the other user got hash number %d: %v", slices.Index(*hashed, "a"), err)
			}
			if !present && len(*hashed) != 2 {
				t.Errorf("%d hashes, although the clients had left", len(*hashed))
			}
		})
	}
}
