package rollout

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"strings"
	"time"
)

// account is where Kubernetes mounts a pod's service account.
const account = "/var/run/secrets/kubernetes.io/serviceaccount/"

// answerMax is above the size of any object that Kubernetes stores.
const answerMax = 8 << 20

var errNotFound = errors.New("not found")

// API is a client of one namespace of Kubernetes.
type API struct {
	url, namespace, token string
	client                *http.Client
	pause                 time.Duration // interval between two checks of the pods
}

// FromPod returns the API of the cluster in which this process runs.
func FromPod() (*API, error) {
	host, port := os.Getenv("KUBERNETES_SERVICE_HOST"), os.Getenv("KUBERNETES_SERVICE_PORT")
	if host == "" || port == "" {
		return nil, errors.New("not running in a Kubernetes pod: KUBERNETES_SERVICE_HOST or KUBERNETES_SERVICE_PORT is not set")
	}
	files := map[string]string{}
	for _, name := range []string{"token", "namespace", "ca.crt"} {
		text, err := os.ReadFile(account + name)
		if err != nil {
			return nil, fmt.Errorf("reading the pod's service account: %w", err)
		}
		files[name] = strings.TrimSpace(string(text))
	}
	roots := x509.NewCertPool()
	if !roots.AppendCertsFromPEM([]byte(files["ca.crt"])) {
		return nil, errors.New(account + "ca.crt has no certificate")
	}
	return &API{
		url: "https://" + net.JoinHostPort(host, port), namespace: files["namespace"], token: files["token"], pause: time.Second,
		client: &http.Client{Timeout: 10 * time.Second, Transport: &http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots}}},
	}, nil
}

// call sends one request about an object, and decodes the answer unless into is nil.
// The body of a PATCH is a JSON Patch.
func (a *API) call(ctx context.Context, method, kind, name, body string, into any) error {
	group, content := "apis/apps/v1", "application/json"
	if kind == "pods" {
		group = "api/v1"
	}
	url := fmt.Sprintf("%s/%s/namespaces/%s/%s/%s", a.url, group, a.namespace, kind, name)
	if method == http.MethodPatch {
		url, content = url+"?fieldManager="+manager, "application/json-patch+json"
	}
	request, err := http.NewRequestWithContext(ctx, method, url, strings.NewReader(body))
	if err != nil {
		return err
	}
	request.Header.Set("Authorization", "Bearer "+a.token)
	request.Header.Set("Content-Type", content)
	response, err := a.client.Do(request)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	answer, err := io.ReadAll(io.LimitReader(response.Body, answerMax))
	switch {
	case err != nil:
		return err
	case response.StatusCode == http.StatusNotFound:
		return fmt.Errorf("%s/%s: %w", kind, name, errNotFound)
	case response.StatusCode >= 300:
		return fmt.Errorf("%s %s/%s: Kubernetes answers %d: %.300s", method, kind, name, response.StatusCode, answer)
	case into == nil:
		return nil
	}
	return json.Unmarshal(answer, into)
}
