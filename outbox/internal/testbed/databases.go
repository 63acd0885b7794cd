package testbed

import (
	"database/sql"
	"fmt"
	"net/url"
	"os"
	"path/filepath"
	"syscall"
)

// Database is a running database server with its default durability.
type Database struct {
	*Process
	Driver string // its name in database/sql; the caller imports the driver
	dsn    string // with %s for the name of a database
}

// DSN returns the connection string for a database of the server.
func (d *Database) DSN(name string) string { return fmt.Sprintf(d.dsn, name) }

// Create creates a database, and returns its connection string.
func (d *Database) Create(name string) (string, error) {
	return d.DSN(name), d.exec("CREATE DATABASE " + name)
}

func (d *Database) exec(statement string) error {
	db, err := sql.Open(d.Driver, d.DSN(""))
	if err != nil {
		return err
	}
	defer db.Close()
	_, err = db.Exec(statement)
	return err
}

// PostgreSQL starts Debian's PostgreSQL.
func PostgreSQL() (*Database, error) {
	server, err := installed("/usr/lib/postgresql/*/bin/postgres")
	if err != nil {
		return nil, err
	}
	d, port, err := newDatabase("postgres", "pgx")
	if err != nil {
		return nil, err
	}
	d.dsn = "postgres://postgres@127.0.0.1:" + port + "/%s?sslmode=disable"
	d.Args = []string{server, "-D", "data", "-h", "127.0.0.1", "-p", port, "-k", "", "-N", "300",
		"-c", "shared_memory_type=mmap", "-c", "dynamic_shared_memory_type=mmap"}
	return d, d.initialize(filepath.Join(filepath.Dir(server), "initdb"), "-D", "data", "-U", "postgres",
		"-A", "trust", "-E", "UTF8", "--no-locale", "--no-sync")
}

// MariaDB starts Debian's MariaDB.
func MariaDB() (*Database, error) {
	server, err := installed("/usr/sbin/mariadbd")
	if err != nil {
		return nil, err
	}
	d, port, err := newDatabase("mariadb", "mysql")
	if err != nil {
		return nil, err
	}
	d.dsn = "root@tcp(127.0.0.1:" + port + ")/%s"
	data := "--datadir=" + filepath.Join(d.Dir, "data")
	d.Args = []string{server, "--no-defaults", data, "--bind-address=127.0.0.1", "--port=" + port,
		"--socket=" + filepath.Join(d.Dir, "socket"), "--max-connections=300"}
	return d, d.initialize("mariadb-install-db", "--no-defaults", data, "--auth-root-authentication-method=normal",
		"--skip-test-db", "--force")
}

// PgBouncer starts Debian's PgBouncer in transaction mode, in front of a PostgreSQL server.
func PgBouncer(postgres *Database) (*Database, error) {
	server, err := installed("/usr/sbin/pgbouncer")
	if err != nil {
		return nil, err
	}
	behind, err := url.Parse(postgres.DSN(""))
	if err != nil {
		return nil, err
	}
	d, port, err := newDatabase("pgbouncer", "pgx")
	if err != nil {
		return nil, err
	}
	// PgBouncer before 1.21 does not support prepared statements in transaction mode.
	d.dsn = "postgres://postgres@127.0.0.1:" + port + "/%s?sslmode=disable&default_query_exec_mode=exec"
	d.Args = []string{server, "pgbouncer.ini"}
	settings := "[databases]\n* = host=127.0.0.1 port=" + behind.Port() + " user=postgres\n[pgbouncer]\n" +
		"listen_addr = 127.0.0.1\nlisten_port = " + port + "\nunix_socket_dir =\nauth_type = any\npool_mode = transaction\n"
	if err := os.WriteFile(filepath.Join(d.Dir, "pgbouncer.ini"), []byte(settings), 0o644); err != nil {
		d.Close()
		return nil, err
	}
	return d, d.launch()
}

func newDatabase(name, driver string) (d *Database, port string, err error) {
	ports, err := freePorts(1)
	if err != nil {
		return nil, "", err
	}
	p, err := New(name)
	if err != nil {
		return nil, "", err
	}
	d = &Database{Process: p, Driver: driver}
	p.Ready = func() error { return d.exec("SELECT 1") }
	if os.Geteuid() == 0 { // none of the servers runs as root
		const nobody = 65534
		p.user = &syscall.Credential{Uid: nobody, Gid: nobody}
		err = os.Chown(p.Dir, nobody, nobody)
	}
	return d, ports[0], err
}

// initialize runs the command that makes the data folder, and starts the server.
func (d *Database) initialize(args ...string) error {
	if text, err := d.command(args...).CombinedOutput(); err != nil {
		d.Close()
		return fmt.Errorf("%s: %w\n%s", args[0], err, text)
	}
	return d.launch()
}
