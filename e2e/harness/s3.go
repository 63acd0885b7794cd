package harness

import (
	"errors"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
)

// s3Var, in the environment, names the S3 servers that tests use: garage, seaweedfs, or both with a
// space between. scripts/buckets.sh installs them.
const s3Var = "E2E_S3"

// Each S3 server has one empty bucket, and one key that may use it. The key has Garage's form.
const (
	S3Bucket    = "records"
	S3Region    = "us-east-1"
	S3AccessKey = "GK0123456789abcdef01234567"
	S3SecretKey = "00112233445566778899aabbccddeeff00112233445566778899aabbccddeeff"
)

// S3Servers returns the names of the S3 servers that this run is to use.
func S3Servers() []string { return strings.Fields(os.Getenv(s3Var)) }

// S3Server is a real S3 server on the loopback.
type S3Server struct {
	Endpoint string // http://127.0.0.1:PORT

	dir  string
	main *process
}

// StartS3 starts the server of that name for a test, and ends it with the test.
func StartS3(t T, name string) *S3Server {
	t.Helper()
	dir, err := os.MkdirTemp("", "polylog-s3-")
	if err != nil {
		t.Fatalf("%v", err)
	}
	s := &S3Server{dir: dir}
	t.Cleanup(func() {
		if s.main != nil {
			if t.Failed() {
				t.Logf("%s", s.main.tail())
			}
			if err := s.main.kill(); err != nil {
				t.Errorf("ending %s: %v", name, err)
			}
		}
		if err := os.RemoveAll(dir); err != nil {
			t.Errorf("%v", err)
		}
	})
	switch name {
	case "garage":
		err = s.startGarage()
	case "seaweedfs":
		err = s.startSeaweedFS()
	default:
		err = fmt.Errorf("%s names it, and may name garage and seaweedfs", s3Var)
	}
	if err != nil {
		t.Fatalf("starting %s: %v", name, err)
	}
	return s
}

// Env returns the settings of a broker that uses the server. The broker asks it for the region.
func (s *S3Server) Env() []string {
	return []string{
		"POLYLOG_TIER_URL=s3://" + S3Bucket + "/brokers/test", "POLYLOG_TIER_ENDPOINT=" + s.Endpoint,
		"POLYLOG_TIER_ACCESS_KEY=" + S3AccessKey, "POLYLOG_TIER_SECRET_KEY=" + S3SecretKey,
	}
}

// Pause stops the server's process, so that all requests hang until Resume.
func (s *S3Server) Pause() error { return s.main.send(syscall.SIGSTOP) }

// Resume lets the server answer again.
func (s *S3Server) Resume() error { return s.main.send(syscall.SIGCONT) }

func s3Binary(server, command string) (string, error) {
	root, err := Root()
	if err != nil {
		return "", err
	}
	binary := filepath.Join(root, "bin", "buckets", server, "bin", command)
	if _, err := os.Stat(binary); err != nil {
		return "", fmt.Errorf("%w; run scripts/buckets.sh", err)
	}
	return binary, nil
}

func (s *S3Server) startGarage() error {
	binary, err := s3Binary("garage", "garage")
	address, err1 := FreeAddress()
	rpc, err2 := FreeAddress()
	if err := errors.Join(err, err1, err2); err != nil {
		return err
	}
	s.Endpoint = "http://" + address
	file := filepath.Join(s.dir, "garage.toml")
	// Garage sends metrics and traces only if its file has an admin section.
	config := fmt.Sprintf("metadata_dir = %q\ndata_dir = %q\ndb_engine = \"sqlite\"\nreplication_factor = 1\n"+
		"rpc_bind_addr = %q\nrpc_public_addr = %[3]q\nrpc_secret = %q\n[s3_api]\ns3_region = %q\napi_bind_addr = %q\n",
		filepath.Join(s.dir, "meta"), filepath.Join(s.dir, "data"), rpc, strings.Repeat("5a", 32), S3Region, address)
	if err := os.WriteFile(file, []byte(config), 0o600); err != nil {
		return err
	}
	if s.main, err = startProcess("garage", filepath.Join(s.dir, "output"), nil, []string{binary, "-c", file, "server"}); err != nil {
		return err
	}
	garage := func(args ...string) (string, error) {
		out, err := exec.Command(binary, append([]string{"-c", file}, args...)...).Output()
		if failed, is := errors.AsType[*exec.ExitError](err); is {
			err = fmt.Errorf("garage %s: %w: %s", args[0], err, failed.Stderr)
		}
		return string(out), err
	}
	if err := s.main.awaitReady(peerReadyLimit, func() error { return errors.Join(dialable(address), dialable(rpc)) }); err != nil {
		return err
	}
	node, err := garage("node", "id", "-q")
	node, _, _ = strings.Cut(node, "@")
	for _, step := range []string{
		"layout assign -z here -c 10G " + node,
		"layout apply --version 1",
		"key import --yes -n tests " + S3AccessKey + " " + S3SecretKey,
		"bucket create " + S3Bucket,
		"bucket allow --read --write --key tests " + S3Bucket,
	} {
		if err == nil {
			_, err = garage(strings.Fields(step)...)
		}
	}
	return err
}

func (s *S3Server) startSeaweedFS() error {
	binary, err := s3Binary("seaweedfs", "weed")
	if err != nil {
		return err
	}
	file := filepath.Join(s.dir, "identities.json")
	identities := fmt.Sprintf(`{"identities": [{"name": "tests", "credentials": [{"accessKey": %q, "secretKey": %q}], `+
		`"actions": ["Read", "Write", "List"]}]}`, S3AccessKey, S3SecretKey)
	if err := os.WriteFile(file, []byte(identities), 0o600); err != nil {
		return err
	}
	argv := []string{
		binary, "server", "-dir=" + s.dir, "-ip=127.0.0.1", "-ip.bind=127.0.0.1", "-master.telemetry=false",
		"-master.volumeSizeLimitMB=256", "-volume.max=40", "-volume.minFreeSpace=0",
		"-s3", "-s3.port.iceberg=0", "-s3.config=" + file,
		"-s3.localSocket=" + filepath.Join(s.dir, "s3.sock"), "-filer.localSocket=" + filepath.Join(s.dir, "filer.sock"),
	}
	addresses := map[string]string{}
	for _, part := range []string{"master", "volume", "filer", "s3"} {
		port, err1 := FreePort()
		grpc, err2 := FreePort()
		if err := errors.Join(err1, err2); err != nil {
			return err
		}
		addresses[part] = fmt.Sprintf("127.0.0.1:%d", port)
		argv = append(argv, fmt.Sprintf("-%s.port=%d", part, port), fmt.Sprintf("-%s.port.grpc=%d", part, grpc))
	}
	s.Endpoint = "http://" + addresses["s3"]
	if s.main, err = startProcess("seaweedfs", filepath.Join(s.dir, "output"), nil, argv); err != nil {
		return err
	}
	// A bucket is a folder of the filer. The master can assign a place once the volume server has
	// joined.
	return s.main.awaitReady(peerReadyLimit, func() error {
		if err := dialable(addresses["s3"]); err != nil {
			return err
		}
		if err := askPlainly(http.MethodGet, addresses["master"]+"/dir/assign?collection="+S3Bucket); err != nil {
			return err
		}
		return askPlainly(http.MethodPost, addresses["filer"]+"/buckets/"+S3Bucket+"/")
	})
}

func askPlainly(method, target string) error {
	req, err := http.NewRequest(method, "http://"+target, nil)
	if err != nil {
		return err
	}
	res, err := direct.Do(req)
	if err != nil {
		return err
	}
	defer res.Body.Close() // only the status counts
	if res.StatusCode >= http.StatusMultipleChoices {
		return fmt.Errorf("%s %s: %s", method, target, res.Status)
	}
	return nil
}
