// Command manual runs the shell examples in the README and docs/, and verifies their output. `make
// conformance` calls it, and scripts/clients.sh installs the clients.
//
//	go run ./e2e/manual [flags] [PAGE...]
//
// A session is an indented block in which each command follows "$ " and precedes its output:
//
//   - A command continues after a backslash, and to the end of a here-document.
//   - Each page runs in an empty directory. `polylog serve ... &` starts or restarts its broker.
//   - Any other command that ends with "&" is a background job, as is `polylog serve` with --node.
//     Pages omit the output of jobs. `kill [-9] %?TEXT` stops the job whose command contains TEXT.
//   - Default ports are mapped to free ports, in both commands and output.
//   - In the output, "..." matches any text.
//   - A command must succeed, unless the next one is `echo $?`.
//   - Read-only commands, and those that end with "# after a moment", are retried until their
//     output matches.
//
// A block that begins with "```sh session" is meant to be pasted, so it has a command on each line,
// without prompts and output. Its commands must succeed, and may print anything.
//
// A page that contains "<!-- make soak runs this page -->" runs only with -soak or when named
// explicitly. If the marker says "this page beside kafka" or "beside rabbitmq", a real broker of
// that kind runs as the host "old". RabbitMQ has the user admin with the password secret.
package main

import (
	"context"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/polylog-broker/polylog/e2e/harness"
)

// pagesAtOnce is more than a small machine has cores, since a session mostly waits for its broker.
const pagesAtOnce = 4

// setup is what all pages run with.
type setup struct {
	broker   string        // the polylog binary
	python   string        // the virtual environment that has the Python clients
	patience time.Duration // bounds a command, and the repeats of one that only looks
}

func main() {
	var s setup
	flag.StringVar(&s.broker, "broker", "", "use this polylog `BINARY` instead of building one")
	flag.StringVar(&s.python, "python", "", "the virtual environment `DIR` with the Python clients (default bin/clients/python)")
	flag.DurationVar(&s.patience, "patience", time.Minute, "how long a command may take to print what its page shows")
	soaks := flag.Bool("soak", false, "run the pages that need a cluster or another broker, in place of the others")
	flag.Parse()
	if err := run(s, flag.Args(), *soaks); err != nil {
		fmt.Println(err)
		os.Exit(1)
	}
}

func run(s setup, names []string, soaks bool) error {
	root, err := harness.Root()
	if err != nil {
		return err
	}
	pages, err := readPages(os.DirFS(root))
	if err != nil {
		return err
	}
	if len(names) == 0 {
		pages = slices.DeleteFunc(pages, func(p page) bool { return p.soaks != soaks })
	}
	if pages, err = choose(pages, names); err != nil {
		return err
	}
	if err := s.complete(root); err != nil {
		return err
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()

	var failed atomic.Int64
	var all sync.WaitGroup
	turns := make(chan struct{}, pagesAtOnce)
	for _, p := range pages {
		turns <- struct{}{}
		all.Go(func() {
			defer func() { <-turns }()
			began := time.Now()
			if err := follow(ctx, s, p); err != nil {
				failed.Add(1)
				fmt.Printf("FAIL  %v\n", err)
				return
			}
			fmt.Printf("pass  %s: its commands print what it shows (%.1f s)\n", p.name, time.Since(began).Seconds())
		})
	}
	all.Wait()
	if n := int(failed.Load()); n > 0 {
		return fmt.Errorf("%d passed, %d failed", len(pages)-n, n)
	}
	fmt.Printf("%d passed, 0 failed\n", len(pages))
	return nil
}

// complete fills in the defaults, and makes the paths absolute for commands that run elsewhere.
func (s *setup) complete(root string) (err error) {
	if s.python == "" {
		s.python = filepath.Join(root, "bin", "clients", "python")
	}
	if s.python, err = filepath.Abs(s.python); err != nil {
		return err
	}
	if s.broker == "" {
		s.broker, err = harness.Binary()
	} else {
		s.broker, err = filepath.Abs(s.broker)
	}
	return err
}

// choose returns the named pages, or all if none is named. "docs/operate/tls.md" may be named
// "tls".
func choose(pages []page, names []string) ([]page, error) {
	if len(names) == 0 {
		return pages, nil
	}
	var chosen []page
	for _, name := range names {
		i := slices.IndexFunc(pages, func(p page) bool {
			return p.name == name || path.Base(p.name) == strings.TrimSuffix(name, ".md")+".md"
		})
		if i < 0 {
			return nil, fmt.Errorf("there is no page %s with a session", name)
		}
		chosen = append(chosen, pages[i])
	}
	return chosen, nil
}
