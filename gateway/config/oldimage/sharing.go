package oldimage

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"os"
	"path"
	"regexp"
	"strings"
	"time"

	"github.com/polylog-broker/polylog/logstore/vfs"
)

const (
	// ownerFile names the first service that used a subdirectory. A running broker locks it.
	ownerFile = "service"
	// ownerWait is how long a broker that has just locked ownerFile may take to write it.
	ownerWait = 5 * time.Second
)

// containerID matches the host name of a container that was not given one.
var containerID = regexp.MustCompile(`^[0-9a-f]{12}$`)

// serviceName names this service's subdirectory in a shared volume. It depends on the settings
// that kept the old brokers' files apart. Changing the formula would hide existing logs.
func (c Container) serviceName(volume, node string) string {
	host := c.Env["HOSTNAME"]
	if containerID.MatchString(host) || c.Env["KUBERNETES_SERVICE_HOST"] != "" {
		host = "" // the next container may have another name
	}
	parts := []string{volume, node, host, c.Env["RABBITMQ_NODENAME"]}
	for _, name := range DataVariables {
		if value := c.Env[name]; value != "" {
			parts = append(parts, value)
		}
	}
	sum := sha256.Sum256([]byte(strings.Join(parts, "\n")))
	return fmt.Sprintf("%s-%x", subdirectory, sum[:4])
}

// Claim reserves Dir until release is called. If another service is running there, it changes Dir
// to this service's own directory. A second container of the same service is refused, because it
// would seem healthy without the service's messages.
func (s *Storage) Claim() (release func(), err error) {
	release = func() {}
	if s.serviceDir == "" || s.IsShared() {
		return release, nil
	}
	// Other failures are left to the log, which explains them and can start on a full disk.
	_ = vfs.OS.MkdirAll(s.Dir)
	file, self := path.Join(s.Dir, ownerFile), path.Base(s.serviceDir)
	lock, err := vfs.OS.Lock(file)
	owner, _ := os.ReadFile(file)
	if err == nil {
		if len(owner) == 0 {
			_ = os.WriteFile(file, []byte(self), 0o600)
		}
		return func() { lock.Close() }, nil
	} else if !errors.Is(err, vfs.ErrLocked) {
		return release, nil
	}
	for began := time.Now(); len(owner) == 0 && time.Since(began) < ownerWait; owner, _ = os.ReadFile(file) {
		time.Sleep(ownerWait / 100)
	}
	if len(owner) == 0 || string(owner) == self {
		return release, fmt.Errorf("another container is using %s: stop it, or give each broker its own POLYLOG_DATA in that volume", s.Dir)
	}
	s.Dir = s.serviceDir
	return release, nil
}

// IsShared reports whether Dir was chosen because another service uses the same volume.
func (s *Storage) IsShared() bool { return s.Dir != "" && s.Dir == s.serviceDir }
