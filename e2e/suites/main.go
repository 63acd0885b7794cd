// Command suites runs the test suites of public client libraries against a broker, and tabulates
// the results next to those of RabbitMQ, Apache Kafka or Mosquitto. It also runs Kafka Connect,
// MirrorMaker 2, Kafka Streams, Debezium, Flink and JMS applications (scenario.go), and the drivers
// of Kafka's system tests (package system). `make suites` calls it.
//
// The suites are downloaded from package registries and are not vendored. They use fixed queue and
// topic names, so each suite gets a fresh Polylog. -peers starts the other brokers instead, and
// -record saves their results in reference.json. A running broker can also be specified by address
// (given.go).
//
// verdict.go compares each run with a list of expected failures: the known failures for Polylog, or
// the recorded results for any other broker.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/signal"
	"regexp"
	"slices"
	"strings"
	"syscall"
)

// options are the command's flags. The exported fields also reach the process in a namespace.
type options struct {
	Peers, Plant   bool
	Only           string
	Checkout       string
	Given          map[service]string // the addresses of a broker that the command does not start
	User, Password string

	record, verbose bool
	named           bool // the suites were chosen by name
}

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	status := command(ctx)
	stop()
	os.Exit(status)
}

func command(ctx context.Context) (status int) {
	if folder := os.Getenv(insideEnv); folder != "" {
		return statusOf(runInside(ctx, folder), 1)
	}
	o, chosen, err := parse(os.Args[1:], os.Stderr)
	if errors.Is(err, flag.ErrHelp) {
		return 0
	} else if err != nil {
		return statusOf(err, 2)
	}
	rows, err := o.runAll(ctx, chosen)
	if len(rows) > 0 {
		fmt.Print("\n", table(rows))
	}
	if err == nil && !succeeded(rows) {
		return 1
	}
	return statusOf(err, 1)
}

// statusOf prints an error, and returns the given exit status if there is one.
func statusOf(err error, status int) int {
	if err == nil {
		return 0
	}
	fmt.Fprintln(os.Stderr, "suites:", err)
	return status
}

var errDestructive = errors.New("the suites create, purge and delete queues, topics, users and vhosts, also those that " +
	"they did not make. They close other clients' connections, and leave administrators with known passwords behind. " +
	"Add -destroy-data if this broker can be thrown away")

// parse returns the options and the suites that the arguments ask for.
func parse(args []string, help io.Writer) (o options, chosen []suite, err error) {
	f := flag.NewFlagSet("suites", flag.ContinueOnError)
	f.SetOutput(io.Discard)
	all := f.Bool("all", false, "run the programs too")
	f.BoolVar(&o.Peers, "peers", false, "run against RabbitMQ, Apache Kafka and Mosquitto, which are installed and started")
	f.BoolVar(&o.Plant, "plant", false, "lose or repeat a record in each system test, which passes only if it notices that")
	f.BoolVar(&o.record, "record", false, "with -peers: keep the results in "+referenceFile)
	f.BoolVar(&o.verbose, "v", false, "print the output of expected failures too")
	f.StringVar(&o.Only, "run", "", "run only the tests that match this `PATTERN`: a regular expression, or pytest's -k in Python")
	f.StringVar(&o.Checkout, "checkout", "", "the `FOLDER` with the repository of a suite that no registry has")
	o.Given = map[service]string{}
	for _, s := range services {
		f.Func(string(s), "test the broker that serves this at `HOST:PORT`, and start none", func(address string) error {
			o.Given[s] = address
			return checkAddress(address)
		})
	}
	f.StringVar(&o.User, "user", "", "log in at each given address with this `NAME` (default: guest, and no login for Kafka and MQTT)")
	f.StringVar(&o.Password, "password", "", "the `PASSWORD` of -user (default: $"+passwordEnv+")")
	destroy := f.Bool("destroy-data", false, "allow the suites to delete anything in the given broker")
	if err = f.Parse(args); errors.Is(err, flag.ErrHelp) {
		fmt.Fprintf(help, "usage: suites [flags] [SUITE]...\nsuites: %s\nprograms: %s\n", suiteNames(true), suiteNames(false))
		f.SetOutput(help)
		f.PrintDefaults()
	}
	if err != nil {
		return o, nil, err
	}
	o.named = f.NArg() > 0
	if err := o.check(*destroy); err != nil {
		return o, nil, err
	}
	if o.Password == "" {
		o.Password = os.Getenv(passwordEnv)
	}
	chosen, err = choose(f.Args(), *all)
	return o, chosen, err
}

// check refuses flags that contradict each other.
func (o options) check(mayDestroy bool) error {
	switch {
	case o.isGiven() && o.Peers:
		return errors.New("-peers starts its own brokers, so it takes no address")
	case o.isGiven() && !mayDestroy:
		return errDestructive
	case o.User != "" && !o.isGiven():
		return errors.New("-user is for a broker at a given address")
	case o.Password != "" && o.User == "":
		return errors.New("-password needs -user")
	case o.record && (!o.Peers || o.Only != "" || o.Plant):
		return errors.New("-record keeps whole runs of the other brokers, so it needs -peers and takes no -run or -plant")
	}
	_, err := regexp.Compile(o.Only)
	return err
}

func choose(names []string, all bool) (chosen []suite, err error) {
	for _, name := range names {
		if _, ok := suiteNamed(name); !ok {
			return nil, fmt.Errorf("unknown suite %q; flags come first, and there are %s, %s", name, suiteNames(true), suiteNames(false))
		}
	}
	for _, s := range suites {
		if all || slices.Contains(names, s.name) || len(names) == 0 && s.isPublic() {
			chosen = append(chosen, s)
		}
	}
	return chosen, nil
}

func suiteNames(public bool) string {
	var names []string
	for _, s := range suites {
		if s.isPublic() == public {
			names = append(names, s.name)
		}
	}
	return strings.Join(names, ", ")
}
