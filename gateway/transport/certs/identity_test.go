package certs

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestAClientKeepsItsCertificateUntilItExpiresWhileARenewalFails(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dir, next := t.TempDir(), selfSigned(t, 100)
		files := save(t, dir, selfSigned(t, 3))
		id := &Identity{Cert: files.Cert, Key: files.Key}
		first := must(id.Current())

		write(files.Cert, string(next.Cert))
		if got, err := id.Current(); got != first || id.Reload() == nil {
			t.Errorf("with half of a renewal, the certificate is dropped (%v) or the files count as usable", err)
		}
		time.Sleep(4 * day)
		if _, err := id.Current(); err == nil {
			t.Error("an expired certificate is used")
		}
		save(t, dir, next)
		if must(id.Current()).Leaf.Equal(first.Leaf) {
			t.Error("the renewed certificate is not used")
		}
	})
}
