package harness

import (
	"net"
	"os"
	"path/filepath"
)

// LaunchKeycloak starts Keycloak on a free loopback port, with an empty database in memory and the
// login admin:admin.
func LaunchKeycloak() (*Peer, error) {
	root, err := Root()
	if err != nil {
		return nil, err
	}
	script := filepath.Join(root, "bin/peers/keycloak/server/bin/kc.sh")
	if _, err := os.Stat(script); err != nil {
		return nil, &NotInstalledError{"Keycloak", script}
	}
	return launchPeer("Keycloak", "", func(p *Peer) ([]string, error) {
		host, port, err := net.SplitHostPort(p.Address)
		return []string{
			"env", "JAVA_OPTS=-XX:+UseSerialGC -XX:TieredStopAtLevel=1 -Xmx768m",
			"KC_DB_URL=jdbc:h2:mem:keycloak;NON_KEYWORDS=VALUE;DB_CLOSE_DELAY=-1",
			"KC_BOOTSTRAP_ADMIN_USERNAME=admin", "KC_BOOTSTRAP_ADMIN_PASSWORD=admin",
			"sh", script, "start", "--optimized", "--cache=local", "--hostname-strict=false",
			"--http-enabled=true", "--http-host=" + host, "--http-port=" + port,
		}, err
	})
}
