package admin

import (
	"fmt"
	"io"
	"net/http"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"github.com/polylog-broker/polylog/e2e/harness"
	"github.com/polylog-broker/polylog/e2e/internal/client"
)

// ReadMetric returns a metric of a node. The name includes the labels.
func ReadMetric(b *harness.Broker, name string) (float64, error) {
	res, err := http.Get("http://" + b.HTTP + "/metrics")
	if err != nil {
		return 0, err
	}
	defer res.Body.Close() // all of it is read
	text, err := io.ReadAll(res.Body)
	if err != nil {
		return 0, err
	}
	for line := range strings.Lines(string(text)) {
		if rest, is := strings.CutPrefix(line, name+" "); is {
			return strconv.ParseFloat(strings.TrimSpace(rest), 64)
		}
	}
	return 0, fmt.Errorf("there is no figure %s", name)
}

// Metric returns a metric of a node that has no labels, or -1.
func Metric(b *harness.Broker, name string) float64 {
	_, text := Get(b, "/metrics")
	if m := regexp.MustCompile(`(?m)^` + name + ` (\S+)$`).FindStringSubmatch(text); m != nil {
		v, _ := strconv.ParseFloat(m[1], 64)
		return v
	}
	return -1
}

// AwaitMetric waits until the metric has this value on each of the nodes.
func AwaitMetric(t *testing.T, name string, want float64, nodes ...*harness.Broker) {
	t.Helper()
	for _, b := range nodes {
		client.Must(t, harness.Await(2*client.Patience, fmt.Sprintf("%s of %s to be %v", name, b.Name, want), func() error {
			if got := Metric(b, name); got != want {
				return fmt.Errorf("it is %v", got)
			}
			return nil
		}))
	}
}

// BodiesSent returns how many bodies the nodes have sent. A node of an earlier release has no such
// metric.
func BodiesSent(c *harness.Cluster) (sum float64) {
	for _, b := range c.Nodes {
		sent, _ := ReadMetric(b, "polylog_cluster_bodies_sent_total")
		sum += sent
	}
	return sum
}
