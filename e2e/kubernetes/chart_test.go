package kubernetes

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"

	"go.yaml.in/yaml/v4"

	"github.com/polylog-broker/polylog/gateway/config"
	"github.com/polylog-broker/polylog/logstore/seed"
)

var installHelm = sync.OnceValues(func() (string, error) { return output("scripts/chart.sh", "install") })

// render runs helm template for the release shop in the namespace prod. It returns the objects, or
// Helm's complaint.
func render(t *testing.T, values string) (string, error) {
	seed.Soak(t) // make lint runs these tests, because they need a download
	t.Parallel()
	_, err := installHelm()
	must(t, err)
	cmd := exec.Command("bin/kubernetes/helm/bin/helm", "template", "shop", "deploy/chart", "--namespace", "prod", "--values", "-")
	var complaint strings.Builder
	cmd.Dir, cmd.Stdin, cmd.Stderr = root, strings.NewReader(values), &complaint
	text, err := cmd.Output()
	if err != nil {
		return complaint.String(), err
	}
	return string(text), nil
}

func TestChartNamesAWrongValue(t *testing.T) {
	for values, want := range map[string]string{
		"image: {repository: 'registry/polylog:v1'}":                      "/image/repository",
		"resources: {limits: {memory: 2048}}":                             "resources.limits.memory",
		"resources: {requests: {memory: 1.5Gi}}":                          "resources.requests.memory",
		"config: {shutdown: {timeout: 2m}}":                               "terminationGracePeriodSeconds must be at least 125",
		"kafka: {external: {type: NodePort, address: 'host:909{index}'}}": "kafka.external.address needs ports",
		"config: {tier: {secret_key: x}}":                                 "POLYLOG_TIER_SECRET_KEY",
		"repair: true":                                                    "repair is for a single node",
		"replicas: 2":                                                     "/replicas",
		"replicas: 4":                                                     "leaving=shop-polylog-4",
		"tls: {secret: x}":                                                "'secret' not allowed",
		"persistence: {size: 50GB}":                                       "/persistence/size",
		"config: {cluster: {secret: x}}":                                  "config.cluster.secret",
		"config: {mqtt: {anonymous: local}}":                              "config.mqtt.anonymous is local",
		"config: {cluster.seeds: x}":                                      "cluster.seeds",
		"config: {http: {listen: ''}}":                                    "config.http.listen",
		"config: {amqp: {listen: '127.0.0.1:5672'}}":                      "config.amqp.listen",
		"config: {amqp: {listen: ':1883'}}":                               "config.amqp.listen and config.mqtt.listen",
		"config: {mqtt: {listen_tls: ':8883'}}":                           "config.mqtt.listen_tls needs tls.secretName",
		"definitions: definitions.json":                                   "definitions must be the text",
		"kafka: {external: {address: 'kafka.example.com:94'}}":            "kafka.external.address must differ",
	} {
		t.Run(values, func(t *testing.T) {
			if text, err := render(t, values); err == nil || !strings.Contains(text, want) {
				t.Errorf("got %v, and no complaint with %q in:\n%s", err, want, text)
			}
		})
	}
}

// settings returns the configuration of the pod with the index 1, as kubelet and broker put it
// together.
func settings(t *testing.T, objects string) *config.Config {
	var set struct {
		Spec struct {
			Template struct {
				Metadata struct{ Annotations map[string]string }
				Spec     struct {
					Containers []struct {
						Env []struct{ Name, Value string }
					}
				}
			}
		}
	}
	for document := range strings.SplitSeq(objects, "\n---\n") { // Only the StatefulSet has these fields.
		must(t, yaml.Unmarshal([]byte(document), &set))
	}
	provided := map[string]string{
		"NAMESPACE": "prod", "POLYLOG_NODE": "shop-polylog-1", "POD_INDEX": "1", "HOST_IP": "192.0.2.1",
		"POLYLOG_CLUSTER_SECRET": "secret", "POLYLOG_USERS": "[{name: app, password: x}]",
		"POLYLOG_TIER_ACCESS_KEY": "id", "POLYLOG_TIER_SECRET_KEY": "key",
	}
	var env, earlier []string
	for _, v := range set.Spec.Template.Spec.Containers[0].Env {
		value := provided[v.Name] + strings.NewReplacer(earlier...).Replace(v.Value)
		earlier = append(earlier, "$("+v.Name+")", value)
		env = append(env, v.Name+"="+value)
	}
	file := filepath.Join(t.TempDir(), "polylog.yaml")
	must(t, os.WriteFile(file, []byte(set.Spec.Template.Metadata.Annotations["polylog/config"]), 0o600))
	c, err := config.Load(file, env, nil)
	must(t, err)
	if len(c.Warnings) > 0 {
		t.Errorf("the broker warns: %q", c.Warnings)
	}
	return c
}

func TestChartRefusesAnonymousClientsByDefault(t *testing.T) {
	for _, values := range []string{"replicas: 1", "config:", "config: {kafka: null, mqtt: {anonymous: null}}"} {
		t.Run(values, func(t *testing.T) {
			objects, err := render(t, values)
			must(t, err)
			if c := settings(t, objects); c.Kafka.Anonymous != "none" || c.MQTT.Anonymous != "none" {
				t.Errorf("Kafka admits %s, and MQTT %s", c.Kafka.Anonymous, c.MQTT.Anonymous)
			}
		})
	}
}

func TestChartPinsTheRevision(t *testing.T) {
	objects, err := render(t, "pinnedRevision: 10")
	must(t, err)
	if got := settings(t, objects).Storage.PinnedRevision; got != 10 {
		t.Errorf("the pinned revision is %d", got)
	}
}

func TestChartsSingleNodeRefusesTheLogOfACluster(t *testing.T) {
	objects, err := render(t, "replicas: 1")
	must(t, err)
	if settings(t, objects).Cluster.ServeAlone {
		t.Error("a rollback to one node would split the broker")
	}
}

// Argo CD renders the chart in this way, and runs its hooks before it creates the application's
// Secrets.
func TestChartsHooksNeedNoSecretWhereHelmCannotSeeTheCluster(t *testing.T) {
	objects, err := render(t, "existingSecret: mine\n"+strings.Replace(example(t, "Tiered storage"), "extraEnv:",
		"extraEnv:\n  - {name: POLYLOG_HTTP_SECRET, valueFrom: {secretKeyRef: {name: backup, key: secret}}}", 1))
	must(t, err)
	hooks := 0
	for document := range strings.SplitSeq(objects, "\n---\n") {
		if !strings.Contains(document, "kind: Pod\n") || !strings.Contains(document, "pre-upgrade") {
			continue
		}
		hooks++
		for line := range strings.Lines(document) {
			if strings.Contains(line, "secretKeyRef") && !regexp.MustCompile(`optional"?: ?true`).MatchString(line) {
				t.Errorf("a hook waits for %s", line)
			}
		}
	}
	if hooks != 2 {
		t.Errorf("%d pods run before a change, want the checks of the settings and of the pods", hooks)
	}
	must(t, hasAll(objects, []string{`{"name":"POLYLOG_TIER_SECRET_KEY","value":"not-read-yet"}`, "key: secret-key"}))
}

func TestChartWithEveryOption(t *testing.T) {
	objects, err := render(t, `
replicas: 5
resources: {limits: {memory: 4294967296, cpu: 1}, requests: {memory: 512Mi}}
config: {mqtt: {sessions_max: 3000000, rules: [{filter: "+/$x", topic: t}]}, websocket: {listen: ":8083"}}
existingSecret: mine
tls: {secretName: certificate}
definitions: "{}"
kafka: {external: {address: "kafka-{index}.example.com:443", annotations: {host: "kafka-{index}"}}}
serviceMonitor: {enabled: true, labels: {release: prometheus}}
prometheusRule: {enabled: true}
networkPolicy: {enabled: true, from: [{namespaceSelector: {}}]}
extraVolumes: [{name: more, emptyDir: {}}]
extraVolumeMounts: [{name: more, mountPath: /more}]
extraEnv: [{name: POLYLOG_HTTP_SECRET, value: x}]
podLabels: {team: shop}
podAnnotations: {a: b}
tolerations: [{operator: Exists}]
`)
	must(t, err)
	c := settings(t, objects)
	if len(c.Cluster.Seeds) != 3 || !slices.Contains(c.Cluster.Seeds, c.Cluster.Advertise) {
		t.Errorf("the node is at %s, and the seeds are %q", c.Cluster.Advertise, c.Cluster.Seeds)
	}
	if want := "internal://shop-polylog-1.shop-polylog-nodes.prod.svc:9093,external://kafka-1.example.com:443"; c.Kafka.AdvertiseTLS != want {
		t.Errorf("Kafka clients are told %s, want %s", c.Kafka.AdvertiseTLS, want)
	}
	if c.MQTT.Sessions != 3000000 || len(c.MQTT.Rules) != 1 {
		t.Errorf("the settings have not arrived: %+v", c.MQTT)
	}
	must(t, hasAll(objects, []string{
		"name: shop-polylog-kafka-4", `"host": "kafka-4"`, "{name: websocket, port: 8083}", "- port: 8083",
		"release: prometheus", "replacement: polylog-objects", "alert: PolylogNodeDown", "{{ $labels.instance }}",
	}))
	if strings.Contains(objects, "cluster-secret: ") {
		t.Error("a secret is generated beside existingSecret")
	}
}

func TestChartServesTheSchemaRegistry(t *testing.T) {
	objects, err := render(t, `{config: {schemas: {listen: ":8081"}}, networkPolicy: {enabled: true}}`)
	must(t, err)
	if c := settings(t, objects); c.Schemas.Listen != ":8081" {
		t.Errorf("the registry listens on %q", c.Schemas.Listen)
	}
	must(t, hasAll(objects, []string{"{name: schemas, containerPort: 8081}", "{name: schemas, port: 8081}", "- port: 8081"}))
}

func TestChartServesSTOMP(t *testing.T) {
	objects, err := render(t, `{config: {stomp: {listen: ":61613", websocket: ":15674"}}, networkPolicy: {enabled: true}}`)
	must(t, err)
	if c := settings(t, objects).STOMP; c.Listen != ":61613" || c.WebSocket != ":15674" || c.Anonymous != "none" {
		t.Errorf("the settings are %+v", c)
	}
	must(t, hasAll(objects, []string{
		"{name: stomp, containerPort: 61613}", "{name: stomp, port: 61613}", "{name: web-stomp, port: 15674}", "- port: 15674", "--stomp=",
	}))
}

// example returns the first YAML below a heading of the manual's page.
func example(t *testing.T, heading string) string {
	page, err := os.ReadFile(filepath.Join(root, "docs/operate/kubernetes.md"))
	must(t, err)
	_, text, found := strings.Cut(string(page), "### "+heading)
	if !found {
		t.Fatalf("the guide has no section %q", heading)
	}
	_, text, _ = strings.Cut(text, "```yaml")
	text, _, _ = strings.Cut(text, "```")
	return text
}

func TestChartTakesTheManualsValuesForTieredStorage(t *testing.T) {
	objects, err := render(t, example(t, "Tiered storage"))
	must(t, err)
	if c := settings(t, objects); c.Tier.URL != "s3://polylog-history/production" || c.Tier.AccessKey != "id" || c.Tier.SecretKey != "key" {
		t.Errorf("the broker gets %+v", c.Tier)
	}
}
