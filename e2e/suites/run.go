package main

import (
	"context"
	"errors"
	"fmt"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"

	"github.com/polylog-broker/polylog/e2e/harness"
)

// runAll returns a row for each suite. One that fails or cannot run does not stop the others.
func (o options) runAll(ctx context.Context, chosen []suite) (rows []row, err error) {
	root, err := harness.Root()
	if err != nil {
		return nil, err
	}
	file := filepath.Join(root, referenceFile)
	recorded, err := readReferences(file)
	if err != nil {
		return nil, err
	}
	for i, s := range chosen {
		if why := o.obstacle(s); why != "" {
			rows = append(rows, notRun(s, recorded.of(s), why, o.named))
			continue
		}
		fmt.Printf("\n%s (%d of %d)\n", s.title(), i+1, len(chosen))
		got, err := o.play(ctx, root, s)
		if err == nil {
			err = s.repeatRacy(got, func(test string) (*report, error) {
				alone := o
				alone.Only = anyOf([]string{test})
				return alone.play(ctx, root, s)
			})
		}
		if ctx.Err() != nil {
			return append(rows, notRun(s, recorded.of(s), "it was interrupted", true)), nil
		}
		if err != nil {
			fmt.Println(err)
			rows = append(rows, notRun(s, recorded.of(s), err.Error(), true))
			continue
		}
		if o.record && recorded.renew(s, got) {
			if err := recorded.write(file); err != nil {
				return rows, err
			}
		}
		rows = append(rows, o.judge(s, got, recorded.of(s), os.Stdout))
		if len(chosen) > 1 {
			fmt.Print(table(rows[i:]))
		}
	}
	return rows, nil
}

const repeatsMax = 3

// repeatRacy runs each failed test that is listed as racy again, and keeps its last outcome.
func (s suite) repeatRacy(got *report, run func(test string) (*report, error)) error {
	for i := range got.Tests {
		t := &got.Tests[i]
		for ; t.State == failed && s.racy[t.Name] != "" && t.Repeats < repeatsMax; t.Repeats++ {
			again, err := run(t.Name)
			if err != nil {
				return fmt.Errorf("repeating %s: %w", t.Name, err)
			}
			for _, a := range again.Tests {
				if a.Name == t.Name && a.State != skipped {
					t.State, t.Output = a.State, a.Output
				}
			}
		}
	}
	return nil
}

// play installs what a suite needs, and runs it.
func (o options) play(ctx context.Context, root string, s suite) (*report, error) {
	if o.isGiven() {
		if err := o.probe(ctx, s); err != nil {
			return nil, err
		}
	}
	if err := o.install(ctx, root, s); err != nil {
		return nil, err
	}
	if s.defaultPorts {
		return o.runInNamespace(ctx, root, s)
	}
	return o.runSuite(ctx, s)
}

// peerOf names the broker that the suites of a service are compared with, as scripts/peers.sh does.
var peerOf = map[service]string{amqpService: "rabbitmq", kafkaService: "kafka", mqttService: "mosquitto"}

func (o options) install(ctx context.Context, root string, s suite) error {
	var scripts [][]string
	if s.python != nil {
		scripts = append(scripts, []string{"suites.sh", "install", s.name})
	}
	for _, name := range s.installs {
		scripts = append(scripts, []string{"peers.sh", name})
	}
	if o.Peers {
		scripts = append(scripts, []string{"peers.sh", peerOf[s.protocol.service()]})
	}
	for _, argv := range scripts {
		cmd := exec.CommandContext(ctx, filepath.Join(root, "scripts", argv[0]), argv[1:]...)
		cmd.Stdout, cmd.Stderr = os.Stdout, os.Stderr
		if err := cmd.Run(); err != nil {
			return fmt.Errorf("installing %s: %w", argv[len(argv)-1], err)
		}
	}
	return nil
}

// runSuite runs one suite, and starts and stops its broker unless one is given.
func (o options) runSuite(ctx context.Context, s suite) (*report, error) {
	if s.system != nil {
		return o.runSystem(ctx, s)
	}
	at, end, err := o.launch(s)
	if err != nil {
		return nil, err
	}
	var result *result
	switch {
	case s.scenario != nil:
		played := steps{broker: at.polylog}
		result, err = &played.result, s.scenario(ctx, at.address, &played)
	case s.java != nil:
		result, err = s.java(ctx, at, o.Only)
	case s.python != nil:
		result, err = s.runPytest(ctx, at, o)
	default:
		result, err = s.runGoTest(ctx, at, o)
	}
	if err := errors.Join(err, end()); err != nil {
		return nil, err
	}
	if len(result.tests) == 0 {
		return nil, fmt.Errorf("no test ran\n%s", result.broken)
	}
	got := &report{Broker: at.name, Broken: result.broken}
	for _, t := range result.tests {
		got.Tests = append(got.Tests, outcome{Name: t.name, State: t.state, Output: t.output()})
	}
	return got, nil
}

// target is the broker that a suite runs against.
type target struct {
	name, address  string
	user, password string          // empty for a suite's own way to log in
	polylog        *harness.Broker // nil unless the command started a Polylog
}

// login returns the user of AMQP and of the management API.
func (t target) login() *url.Userinfo {
	if t.user == "" {
		return url.UserPassword("guest", "guest")
	}
	return url.UserPassword(t.user, t.password)
}

func (t target) amqpURL() string {
	return (&url.URL{Scheme: "amqp", User: t.login(), Host: t.address}).String()
}

func (o options) launch(s suite) (_ target, end func() error, err error) {
	if o.isGiven() {
		at := o.givenAt(s.protocol.service())
		if s.defaultPorts {
			at.address = defaultAddress[s.protocol.service()]
		}
		return at, nothing, nil
	}
	if o.Peers {
		launch := map[service]func(...string) (*harness.Peer, error){
			amqpService: harness.LaunchRabbitMQ, kafkaService: harness.LaunchKafka, mqttService: harness.LaunchMosquitto,
		}
		p, err := launch[s.protocol.service()](s.peerConfig...)
		if err != nil {
			return target{}, nil, err
		}
		return target{name: p.Name + " " + p.Version, address: p.Address}, p.Close, nil
	}
	b, err := harness.Launch(harness.Options{Args: s.serveArgs, DefaultPorts: s.defaultPorts, Alone: s.defaultPorts})
	if err != nil {
		return target{}, nil, err
	}
	address := map[service]string{amqpService: b.AMQP, kafkaService: b.Kafka, mqttService: b.MQTT}
	return target{name: "Polylog", address: address[s.protocol.service()], polylog: b}, func() error {
		if b.Ended() {
			fmt.Print(b.Log())
		}
		return b.Close()
	}, nil
}
