// Command page tests the web UI in headless Chromium, with a real broker and real clients. `make
// conformance` calls it. `scripts/clients.sh` and `scripts/page.sh browser` install its
// dependencies.
//
//	go run ./e2e/page [WORD...]    the checks, or those whose names contain a word
//	go run ./e2e/page -shots DIR   screenshots of each view: empty and busy, wide and narrow, light and dark
//	go run ./e2e/page -scale       how long each view takes with 100,000 queues and 10,000 connections
//	go run ./e2e/page -keycloak    logins with a real provider, after scripts/peers.sh kafka keycloak
//
// The checks are written in JavaScript, starting at checks.js. This program starts the brokers for
// them.
package main

import (
	"errors"
	"flag"
	"fmt"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"

	"github.com/polylog-broker/polylog/e2e/harness"
)

func main() {
	shots := flag.String("shots", "", "write pictures of the views into this folder")
	scale := flag.Bool("scale", false, "measure the views of a large broker")
	withKeycloak := flag.Bool("keycloak", false, "test the web login and a Java consumer with Keycloak")
	flag.Parse()
	script, args := "checks.js", flag.Args()
	if *shots != "" {
		script, args = "shots.js", append([]string{*shots}, args...)
	} else if *scale {
		script = "scale.js"
	}
	var err error
	if *withKeycloak {
		err = runWithKeycloak()
	} else {
		err = run(script, args)
	}
	if err != nil {
		fmt.Println("FAIL  the web page:", err)
		os.Exit(1)
	}
}

func run(script string, args []string) (err error) {
	issuer := harness.LaunchIssuer()
	defer issuer.Close()
	addProvider(issuer)
	bucket, err := os.MkdirTemp("", "polylog-bucket-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(bucket)
	broker, err := harness.Launch(harness.Options{Alone: true, STOMP: true, Env: harness.AnonymousLocal(issuer.Env()...), Args: []string{
		"--set", "group.initial_delay=0s", "--set", "tier.url=" + bucket, "--set", "tier.object_min=64KiB",
		"--set", "oauth.client_id=ui", "--set", "oauth.client_parameters=audience=polylog&resource=urn:polylog",
	}})
	if err != nil {
		return err
	}
	s := &stage{broker: broker, issuer: issuer}
	defer func() { err = errors.Join(err, s.close()) }()
	server := httptest.NewServer(s.routes())
	defer server.Close()
	return runScript(script, args, broker, "STAGE_URL="+server.URL, "ISSUER_URL="+issuer.URL)
}

func runScript(script string, args []string, broker *harness.Broker, env ...string) error {
	root, err := harness.Root()
	if err != nil {
		return err
	}
	modules := func(folder string) string { return filepath.Join(root, "bin/clients", folder, "node_modules") }
	node := exec.Command("node", append([]string{filepath.Join(root, "e2e/page", script)}, args...)...)
	node.Stdout, node.Stderr = os.Stdout, os.Stderr
	node.Env = append(os.Environ(), "NODE_PATH="+modules("node")+":"+modules("page"),
		"HTTP_ADDRESS="+broker.HTTP, "AMQP_ADDRESS="+broker.AMQP, "KAFKA_ADDRESS="+broker.Kafka, "MQTT_ADDRESS="+broker.MQTT,
		"STOMP_ADDRESS="+broker.STOMP)
	node.Env = append(node.Env, env...)
	return node.Run()
}
