package directory

import (
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/go-ldap/ldap/v3"

	"github.com/polylog-broker/polylog/e2e/harness"
	"github.com/polylog-broker/polylog/e2e/internal/client"
	"github.com/polylog-broker/polylog/e2e/sim/polylog"
)

var withSlapd = flag.Bool("slapd", false, "run the tests, which need Debian's slapd")

var must, await = client.Must, client.Await

func TestMain(m *testing.M) {
	if flag.Parse(); *withSlapd {
		polylog.Main(m)
	}
}

// With bind_anon_dn, slapd accepts an empty password as Active Directory does.
const slapdSettings = `include /etc/ldap/schema/core.schema
include /etc/ldap/schema/cosine.schema
include /etc/ldap/schema/nis.schema
include /etc/ldap/schema/inetorgperson.schema
modulepath /usr/lib/ldap
moduleload back_mdb
allow bind_anon_dn
TLSCertificateFile DIR/server.pem
TLSCertificateKeyFile DIR/server.key
TLSCACertificateFile DIR/ca.pem
TLSVerifyClient try
database mdb
dbnosync
directory DIR
suffix dc=example
rootdn cn=admin,dc=example
rootpw secret
access to * by users read by anonymous auth
`

// slapd is a directory whose users have the password "sesame". All are in the group staff, and ann
// is also in news.
type slapd struct {
	harness.Background
	admin              *ldap.Conn
	dir, plain, secure string
}

func startSlapd(t *testing.T) *slapd {
	s := &slapd{dir: t.TempDir()}
	for scheme, url := range map[string]*string{"ldap://": &s.plain, "ldaps://": &s.secure} {
		address, err := harness.FreeAddress()
		must(t, err)
		*url = scheme + address
	}
	must(t, (&harness.TLS{Dir: s.dir}).Issue())
	settings := filepath.Join(s.dir, "slapd.conf")
	must(t, os.WriteFile(settings, []byte(strings.ReplaceAll(slapdSettings, "DIR", s.dir)), 0o600))
	must(t, os.WriteFile(filepath.Join(s.dir, "password"), []byte("\uFEFFsecret\r\n"), 0o600))
	var err error
	s.Background, err = harness.StartProgram(exec.Command("/usr/sbin/slapd", "-d", "none", "-f", settings, "-h", s.plain+" "+s.secure), t.Output())
	must(t, err)
	t.Cleanup(func() { s.End(syscall.SIGKILL) })
	await(t, "slapd", func() (err error) { s.admin, err = ldap.DialURL(s.plain); return err })
	t.Cleanup(func() { s.admin.Close() })
	must(t, s.admin.Bind("cn=admin,dc=example", "secret"))

	type attributes = map[string][]string
	add := func(dn, class string, all attributes) {
		request := ldap.NewAddRequest(dn, nil)
		request.Attribute("objectClass", []string{class})
		for name, values := range all {
			request.Attribute(name, values)
		}
		must(t, s.admin.Add(request))
	}
	add("dc=example", "domain", nil)
	var staff []string
	for _, names := range [][]string{{"ann"}, {"bob", "robert", "twin"}, {"lee, (jr)", "twin"}, {"guest"}} {
		dn := fmt.Sprintf("uid=%s,dc=example", ldap.EscapeDN(names[0]))
		add(dn, "inetOrgPerson", attributes{"uid": names, "cn": names, "sn": names, "userPassword": {"sesame"}})
		staff = append(staff, dn)
	}
	add("cn=staff,dc=example", "groupOfNames", attributes{"member": staff})
	add("cn=news,dc=example", "posixGroup", attributes{"gidNumber": {"1"}, "memberUid": {"ann"}})
	return s
}

// env returns a broker's settings. Each change is a variable without POLYLOG_LOGINS_.
func (s *slapd) env(changes ...string) []string {
	env := []string{`POLYLOG_ROLES={"CN=Staff, DC=example": ["tag:management", "read:%2F/amq.topic/own.{username}"], ` +
		`"cn=news,dc=example": ["read:%2F/amq.topic/news.*"]}`}
	for _, setting := range append([]string{
		"RECHECK=2s", "TIMEOUT=1m", "CA=" + filepath.Join(s.dir, "ca.pem"), "LDAP_URLS=" + s.secure,
		"LDAP_BIND_DN=cn=admin,dc=example", "LDAP_BIND_PASSWORD_FILE=" + filepath.Join(s.dir, "password"),
		"LDAP_BASE=dc=example", "LDAP_USER_FILTER=(uid=${username})", "LDAP_GROUP_FILTER=(|(member=${dn})(memberUid=${username}))",
	}, changes...) {
		env = append(env, "POLYLOG_LOGINS_"+setting)
	}
	return harness.AnonymousLocal(env...) // tests publish without a login
}
