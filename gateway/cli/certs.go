package cli

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"time"

	"github.com/polylog-broker/polylog/gateway/transport/certs"
)

func certsCommand() Command {
	return Command{
		Name:    "certs",
		Summary: "generate TLS certificates for testing",
		Usage: `polylog certs DIR [flags]

Creates a CA (ca.pem, ca.key) and a server certificate (server.pem, server.key) in DIR, unless they already
exist. The server certificate is valid for localhost, 127.0.0.1, ::1, this machine's name and each -host.

-host replaces the server certificate. -client creates or replaces client-USER.pem and client-USER.key.
The CA is never replaced. Its key can sign certificates for any name, so keep DIR private.`,
		Run: runCerts,
	}
}

// authorityDays is the validity of a trial CA, which also limits the lifetime of its certificates.
const authorityDays = 3650

var (
	hostName = regexp.MustCompile(`^(\*\.)?[A-Za-z0-9_-]{1,63}(\.[A-Za-z0-9_-]{1,63})*$`)
	// userInFileName matches the user names that are safe in a file name, up to the maximum length of
	// a common name.
	userInFileName = regexp.MustCompile(`^[^/\\\pC]{1,64}$`)
)

// trial describes the trial certificates that the command should create.
type trial struct {
	dir            string
	hosts, clients []string
	days           int
}

func runCerts(_ context.Context, env Env, args []string) int {
	var t trial
	flags := env.Flags()
	flags.IntVar(&t.days, "days", 365, "make certificates valid for `N` days")
	flags.Func("host", "add this host `NAME` or IP address to the server certificate; may be repeated", func(host string) error {
		t.hosts = append(t.hosts, host)
		if !hostName.MatchString(host) && net.ParseIP(host) == nil {
			return errors.New("not a host name or IP address without a port")
		}
		return nil
	})
	flags.Func("client", "create a client certificate for `USER`; may be repeated", func(user string) error {
		t.clients = append(t.clients, user)
		if !userInFileName.MatchString(user) {
			return errors.New("must be 1 to 64 characters without slashes")
		}
		return nil
	})
	dirs, code, ok := env.parseMixed(flags, args)
	switch {
	case !ok:
		return code
	case len(dirs) != 1:
		return env.Misused("takes one directory, got %d", len(dirs))
	case t.days < 1 || t.days > authorityDays:
		return env.Misused("-days is %d; allowed: 1 to %d", t.days, authorityDays)
	}
	t.dir = dirs[0]
	if err := t.make(env); err != nil {
		return env.Failed(err)
	}
	fmt.Fprintf(env.Stdout, "\nSettings for the broker:\n  tls.cert=%s\n  tls.key=%s\n  tls.client_ca=%s\nClients trust %[3]s.\n",
		t.path("server.pem"), t.path("server.key"), t.path("ca.pem"))
	return ExitOK
}

func (t *trial) path(name string) string { return filepath.Join(t.dir, name) }

// lacks reports whether both the certificate and the key of this name are missing.
func (t *trial) lacks(stem string) bool {
	_, certErr := os.Lstat(t.path(stem + ".pem"))
	_, keyErr := os.Lstat(t.path(stem + ".key"))
	return errors.Is(certErr, fs.ErrNotExist) && errors.Is(keyErr, fs.ErrNotExist)
}

func (t *trial) make(env Env) error {
	if err := os.MkdirAll(t.dir, 0o750); err != nil {
		return err
	}
	write := func(stem, purpose string, issue func() (certs.Pair, error)) error {
		pair, err := issue()
		if err == nil {
			err = pair.Save(t.path(stem))
		}
		if err == nil {
			fmt.Fprintf(env.Stdout, "wrote %s.pem and .key: %s\n", t.path(stem), purpose)
		}
		return err
	}
	now := time.Now()
	if t.lacks("ca") {
		if !t.lacks("server") {
			return fmt.Errorf("%s has a server certificate from another CA; name another directory", t.dir)
		}
		if err := write("ca", "the CA", func() (certs.Pair, error) { return certs.NewAuthority(now.AddDate(0, 0, authorityDays)) }); err != nil {
			return err
		}
	}
	authority, err := certs.OpenAuthority(t.path("ca"))
	if err != nil {
		return err
	}
	until := now.AddDate(0, 0, t.days)
	if t.lacks("server") || len(t.hosts) > 0 {
		hosts := append([]string{"localhost", "127.0.0.1", "::1"}, t.hosts...)
		if own, err := os.Hostname(); err == nil && hostName.MatchString(own) {
			hosts = append(hosts, own)
		}
		err = write("server", "the broker at "+strings.Join(hosts, ", "), func() (certs.Pair, error) { return authority.IssueServer(hosts, until) })
	}
	for _, user := range t.clients {
		if err == nil {
			err = write("client-"+user, "the user "+user, func() (certs.Pair, error) { return authority.IssueClient(user, until) })
		}
	}
	return err
}
