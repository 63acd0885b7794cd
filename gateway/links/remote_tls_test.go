package links

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/polylog-broker/polylog/gateway/config"
	"github.com/polylog-broker/polylog/gateway/transport/certs"
)

func TestALinkKeepsItsTLSFilesWhileTheirRenewalFails(t *testing.T) {
	stem := filepath.Join(t.TempDir(), "own")
	listed := config.Remote{Address: "remote.test:5671", CA: stem + ".pem", Cert: stem + ".pem", Key: stem + ".key"}
	files := openRemoteTLS([]config.Remote{listed})[listed.Address]
	if _, err := files.config(config.Remote{CA: listed.CA}, uri{}); err == nil {
		t.Fatal("the system's CAs replace a missing file")
	}
	pair, err := certs.NewAuthority(time.Now().AddDate(1, 0, 0))
	if err := errors.Join(err, pair.Save(stem)); err != nil {
		t.Fatal(err)
	}
	for _, when := range []string{"with good files", "with an empty file"} {
		if c, err := files.config(listed, uri{}); err != nil || c.RootCAs == nil || len(c.Certificates) != 1 {
			t.Fatalf("%s, a link lacks its CA or its certificate: %v", when, err)
		}
		if err := os.WriteFile(listed.Cert, nil, 0o600); err != nil {
			t.Fatal(err)
		}
	}
}
