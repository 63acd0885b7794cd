package kubernetes

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/polylog-broker/polylog/e2e/harness"
)

// root is the project's folder, in which all commands run.
const root = "../.."

// patience is how long a step may take on a busy machine.
const patience = 5 * time.Minute

// cluster is a running Kubernetes with the images polylog:latest, polylog:released and clients:1.
type cluster struct{ dir, binary string }

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func output(args ...string) (string, error) {
	cmd := exec.Command(args[0], args[1:]...)
	cmd.Dir, cmd.Env = root, append(os.Environ(), "CGO_ENABLED=0", "GZIP_LEVEL=1")
	text, err := cmd.CombinedOutput()
	if err != nil {
		err = fmt.Errorf("%q: %w\n%s", args, err, text)
	}
	return strings.TrimSpace(string(text)), err
}

func execute(t *testing.T, args ...string) string {
	t.Helper()
	text, err := output(args...)
	must(t, err)
	return text
}

func await(t *testing.T, what string, check func() error) {
	t.Helper()
	for deadline := time.Now().Add(patience); ; time.Sleep(time.Second) {
		err := check()
		if err == nil {
			return
		}
		if time.Now().After(deadline) {
			t.Fatalf("waiting for %s: %v", what, err)
		}
	}
}

func startCluster(t *testing.T) *cluster {
	// The folder's name is short, because the path of a socket in it may have only 107 bytes.
	work, err := os.MkdirTemp("", "k8s")
	must(t, err)
	t.Cleanup(func() { os.RemoveAll(work) })
	c := &cluster{dir: filepath.Join(work, "k")}
	c.binary, err = harness.Binary()
	must(t, err)
	released := os.Getenv("E2E_RELEASED")
	if released == "" {
		released, err = harness.BuildReleased(t.TempDir(), harness.LastRelease)
		must(t, err)
	}
	clients := filepath.Join(work, "clients")
	execute(t, "go", "build", "-trimpath", "-buildvcs=false", "-o", clients, "./e2e/kubernetes/clients")
	args := []string{"--pdeathsig", "KILL", "scripts/kubernetes.sh", "serve", c.dir}
	for image, binary := range map[string]string{"polylog:latest": c.binary, "polylog:released": released, "clients:1": clients} {
		archive := filepath.Join(work, image+".tar")
		execute(t, "scripts/oci-image.sh", archive, image, runtime.GOARCH+"="+binary)
		args = append(args, archive)
	}
	execute(t, "scripts/kubernetes.sh", "install")

	ended := make(chan error, 1)
	go func() {
		runtime.LockOSThread() // Kubernetes is killed when this thread ends, also if the test crashes.
		_, err := output(append([]string{"setpriv"}, args...)...)
		ended <- err
		close(ended)
	}()
	t.Cleanup(func() {
		execute(t, "scripts/kubernetes.sh", "stop", c.dir)
		<-ended
	})
	await(t, "Kubernetes", func() error {
		select {
		case err := <-ended:
			t.Fatalf("Kubernetes has ended: %v", err)
		default:
		}
		_, err := os.Stat(filepath.Join(c.dir, "ready"))
		return err
	})
	return c
}

// namespace is where one test works. It enforces the Pod Security level restricted.
type namespace struct {
	*cluster
	t    *testing.T
	name string
}

func (c *cluster) namespace(t *testing.T, name string) *namespace {
	n := &namespace{c, t, name}
	n.run("kubectl create namespace " + name + " && kubectl config set-context --current --namespace " + name)
	n.run("kubectl label namespace " + name + " pod-security.kubernetes.io/enforce=restricted")
	n.eventually("kubectl get serviceaccount default")
	t.Cleanup(func() {
		if t.Failed() {
			text, _ := n.try(`kubectl get pods,pvc -o wide; kubectl get events | tail -n 30
				for pod in $(kubectl get pods -o name); do echo "== $pod"; kubectl logs --tail 40 $pod; done`)
			t.Log(text)
		}
		n.run("kubectl delete namespace --wait=false " + name + "; kubectl delete statefulsets,pods --all --now")
	})
	return n
}

// try runs lines of bash in the cluster's network, until one fails.
func (n *namespace) try(script string) (string, error) {
	return output("scripts/kubernetes.sh", "run", n.dir, "timeout", "600", "bash", "-ec", script)
}

func (n *namespace) run(script string) string {
	n.t.Helper()
	text, err := n.try(script)
	must(n.t, err)
	return text
}

// shows runs a script that must succeed and print all the texts.
func (n *namespace) shows(script string, texts ...string) {
	n.t.Helper()
	must(n.t, hasAll(n.run(script), texts))
}

// eventually repeats a script until it succeeds and prints all the texts.
func (n *namespace) eventually(script string, texts ...string) {
	n.t.Helper()
	await(n.t, script, func() error {
		text, err := n.try(script)
		if err != nil {
			return err
		}
		return hasAll(text, texts)
	})
}

// refuses runs a script that must fail and print all the texts.
func (n *namespace) refuses(script string, texts ...string) {
	n.t.Helper()
	text, err := n.try(script)
	if err == nil {
		n.t.Fatalf("%s succeeds:\n%s", script, text)
	}
	must(n.t, hasAll(text, texts))
}

func hasAll(text string, parts []string) error {
	for _, part := range parts {
		if !strings.Contains(text, part) {
			return fmt.Errorf("%q is missing in:\n%s", part, text)
		}
	}
	return nil
}

// follow runs the commands in the notes that Helm has printed, and returns their output.
func (n *namespace) follow(printed string) string {
	n.t.Helper()
	_, notes, _ := strings.Cut(printed, "NOTES:")
	script := "trap 'kill $(jobs -p) 2>/dev/null || true' EXIT\n"
	for line := range strings.Lines(notes) {
		for _, command := range []string{"kubectl", "helm", "export", "curl"} {
			if strings.HasPrefix(line, "  "+command+" ") {
				script += line
			}
		}
	}
	return n.run(script)
}

// settle waits until the cluster has so many nodes, all up to date, and can lose one of them.
func (n *namespace) settle(nodes int) {
	n.t.Helper()
	n.run("kubectl rollout status statefulset/polylog")
	all := fmt.Sprintf("%d of %d ", nodes, nodes)
	n.eventually("kubectl wait --for condition=Ready pod -l app=polylog && kubectl exec polylog-0 -- /polylog cluster status",
		all+"nodes are live", all+"voting servers", "3 of 3 copies", "can bear now: 1")
}
