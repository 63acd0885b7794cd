package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/polylog-broker/polylog/e2e/harness"
)

// rabbitHoleConfig gives RabbitMQ what the suite expects: its plugins, and statistics that are
// fresh after a short wait.
var rabbitHoleConfig = []string{
	"# plugin rabbitmq_shovel_management", "# plugin rabbitmq_federation_management",
	"collect_statistics_interval = 500", "management.sample_retention_policies.global.hour = 1",
	"management.sample_retention_policies.basic.hour = 1", "management.sample_retention_policies.detailed.10 = 1",
}

// prepareRabbitHole sets the broker up as the suite's own script does with rabbitmqctl.
func prepareRabbitHole(ctx context.Context, module string, _ target) (run string, env []string, end func() error, err error) {
	return module, nil, nothing, putAll(ctx, [][2]string{
		{"users/policymaker", `{"password":"policymaker","tags":"policymaker"}`}, {"permissions/%2F/policymaker", allRights},
		{"vhosts/rabbit%2Fhole", `{}`}, {"permissions/rabbit%2Fhole/guest", allRights},
		{"cluster-name", `{"name":"rabbitmq@localhost"}`},
	})
}

// allRights is the permission to do everything in a vhost.
const allRights = `{"configure":".*","write":".*","read":".*"}`

// putAll sends paths and bodies to the management API.
func putAll(ctx context.Context, puts [][2]string) error {
	for _, put := range puts {
		url := "http://guest:guest@" + defaultAddress[managementService] + "/api/" + put[0]
		// RabbitMQ serves HTTP a moment after AMQP.
		if err := harness.Await(time.Minute, "PUT "+put[0], func() error { return callAPI(ctx, http.MethodPut, url, put[1]) }); err != nil {
			return err
		}
	}
	return nil
}

func callAPI(ctx context.Context, method, url, body string) error {
	req, err := http.NewRequestWithContext(ctx, method, url, strings.NewReader(body))
	if err != nil {
		return err
	}
	req.Header.Set("Content-Type", "application/json")
	res, err := http.DefaultClient.Do(req)
	if err != nil {
		return err
	}
	if res.StatusCode/100 != 2 {
		err = fmt.Errorf("the broker answers %s", res.Status)
	}
	return errors.Join(err, res.Body.Close())
}

// readSpecs replaces the one Go test of a Ginkgo suite with the specs of its report.
func (r *result) readSpecs(report, goTest string) error {
	text, err := os.ReadFile(report)
	if err != nil {
		return err
	}
	var suites []struct {
		SpecReports []struct {
			ContainerHierarchyTexts           []string
			LeafNodeType, LeafNodeText, State string
			Failure                           struct {
				Message, ForwardedPanic string
				Location                struct{ LineNumber int }
			}
		}
	}
	if err := json.Unmarshal(text, &suites); err != nil || len(suites) != 1 {
		return errors.Join(errors.New("the report has not one suite"), err)
	}
	r.tests = slices.DeleteFunc(r.tests, func(t *test) bool { return t.name == goTest })
	for _, spec := range suites[0].SpecReports {
		state, ok := map[string]state{"passed": passed, "skipped": skipped, "pending": skipped}[spec.State]
		if !ok {
			state = failed
		} else if spec.LeafNodeType != "It" {
			continue // such as BeforeSuite
		}
		contexts := spec.ContainerHierarchyTexts
		if goTest == "TestRabbitHole" && len(contexts) > 0 {
			contexts = contexts[1:] // its outermost container only names the library
		}
		t, f := &test{name: strings.Join(append(contexts, spec.LeafNodeText), ": "), state: state}, spec.Failure
		t.lines = []string{fmt.Sprintf("line %d: %s", f.Location.LineNumber, strings.Join(strings.Fields(f.Message+" "+f.ForwardedPanic), " "))}
		r.tests, r.byName[t.name] = append(r.tests, t), t
	}
	return nil
}
