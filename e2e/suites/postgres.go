package main

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"

	"github.com/polylog-broker/polylog/e2e/harness"
)

// postgres is Debian's PostgreSQL on a free port, with logical replication.
type postgres struct {
	programs, dir, port string
	user                *syscall.Credential // nil: this process's
}

func launchPostgres(ctx context.Context) (*postgres, error) {
	found, _ := filepath.Glob("/usr/lib/postgresql/*/bin/postgres") // the pattern is valid
	if len(found) == 0 {
		return nil, errors.New("PostgreSQL is not installed; run scripts/peers.sh debezium")
	}
	address, err := harness.FreeAddress()
	if err != nil {
		return nil, err
	}
	p := &postgres{programs: filepath.Dir(found[len(found)-1])}
	if _, p.port, err = net.SplitHostPort(address); err != nil {
		return nil, err
	}
	if p.dir, err = os.MkdirTemp("", "polylog-postgres-"); err != nil {
		return nil, err
	}
	if err := p.start(ctx); err != nil {
		return nil, errors.Join(err, p.close())
	}
	return p, nil
}

func (p *postgres) start(ctx context.Context) error {
	if os.Getuid() == 0 { // PostgreSQL refuses to run as root
		const nobody = 65534
		p.user = &syscall.Credential{Uid: nobody, Gid: nobody}
		if err := os.Chown(p.dir, nobody, nobody); err != nil {
			return err
		}
	}
	if err := p.run(ctx, "initdb", "-D", "data", "-U", "postgres", "-A", "trust", "-E", "UTF8", "--no-locale", "--no-sync"); err != nil {
		return err
	}
	return p.run(ctx, "pg_ctl", "start", "-D", "data", "-l", "log", "-o", "-h 127.0.0.1 -k '' -c wal_level=logical -p "+p.port)
}

func (p *postgres) run(ctx context.Context, program string, args ...string) error {
	cmd := exec.CommandContext(ctx, filepath.Join(p.programs, program), args...)
	cmd.Dir, cmd.SysProcAttr = p.dir, &syscall.SysProcAttr{Credential: p.user}
	if text, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("%s: %w: %.2000s", program, err, text)
	}
	return nil
}

func (p *postgres) execute(ctx context.Context, sql string) error {
	return p.run(ctx, "psql", "-X", "-h", "127.0.0.1", "-p", p.port, "-U", "postgres", "-c", sql)
}

// close also works after an interrupt.
func (p *postgres) close() error {
	return errors.Join(p.run(context.Background(), "pg_ctl", "stop", "-D", "data", "-m", "immediate"), os.RemoveAll(p.dir))
}
