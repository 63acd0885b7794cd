package cli

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"net/http"
	"regexp"
	"strings"
	"sync"
	"time"

	"github.com/polylog-broker/polylog/gateway/importer"
	"github.com/polylog-broker/polylog/gateway/migration/importapi"
	"github.com/polylog-broker/polylog/internal/printable"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// importCalls lists the subcommands of polylog import. Any other argument is a definitions file.
func importCalls() []apiCall {
	return []apiCall{kafkaImport, rabbitMQImport, mosquittoImport, schemasImport, importStatus, importList, importEnd, importReopen, importForget}
}

func importsCommand() Command {
	file, calls := importCommand(), importCalls()
	c := file
	c.Summary = "migrate from Kafka, RabbitMQ or Mosquitto, or import a definitions file"
	c.Usage += "\n\nThese subcommands have their own flags. To import a FILE with one of these names, write ./NAME.\n"
	for _, call := range calls {
		c.Usage += fmt.Sprintf("\n  %-32s %s", "polylog "+strings.TrimSpace(call.name+" "+call.arguments), call.summary)
	}
	c.Run = func(ctx context.Context, env Env, args []string) int {
		for _, call := range calls {
			if sub := call.command(); len(args) > 0 && args[0] == sub.Name {
				return Dispatch(ctx, env, []Command{sub}, args)
			}
		}
		for _, call := range calls {
			env.offer.addCommands(call.command())
		}
		return file.Run(ctx, env, args)
	}
	return c
}

var importList = apiCall{
	name: "import list", summary: "list imported topics and streams",
	about: "Lists the imported topics and streams in a vhost, with their sources and whether the import has finished.\n\n" + needsAdministrator,
	define: func(fs *flag.FlagSet) apiAction {
		vhost := fs.String("vhost", topic.DefaultNamespace, "the `VHOST`")
		return listing(fs, func(*apiRequest) string { return apiPath("polylog", "imports", *vhost) },
			[]any{"TOPIC", "RECORDS", "FINISHED", "SOURCE"},
			func(s importapi.State) []any {
				return []any{word(s.Name), thousands(s.Records), s.Finished, printable.Line(s.Source)}
			})
	},
}

var importEnd = apiCall{
	name: "import end", arguments: "TOPIC", summary: "make a topic writable after its import source is lost",
	about: `Ends the import of a topic or stream without contacting the source. The remaining records can never be
imported, because new records reuse their offsets. If the source is still running, use -finish instead.

` + needsAdministrator,
	define: func(fs *flag.FlagSet) apiAction {
		vhost := fs.String("vhost", topic.DefaultNamespace, "the `VHOST`")
		return func(r *apiRequest) error {
			return r.change(http.MethodPost, apiPath("polylog", "imports", *vhost, "finish"),
				importapi.Finish{Name: r.arguments[0]}, word(r.arguments[0])+" takes all writers")
		}
	},
}

type importFlags struct {
	job    importer.Job
	source sourceFlags
	// isService means that the command runs for weeks, so progress lines would fill a log.
	isService bool
}

func (f *importFlags) addTo(fs *flag.FlagSet) {
	fs.BoolVar(&f.job.DryRun, "dry-run", false, "show the planned changes and incompatibilities, without changing anything")
	fs.DurationVar(&f.job.Patience, "patience", 30*time.Second, "fail if either broker is unreachable for this `TIME`")
	f.source.addTo(fs)
}

func (f *importFlags) addFollowing(fs *flag.FlagSet, closed string) {
	fs.BoolVar(&f.job.Follow, "follow", false, "keep running until Ctrl-C, and wait for unreachable brokers")
	fs.BoolVar(&f.job.Finish, "finish", false, "verify that nothing is left to import, and open the "+closed+" to all writers")
}

// wholeMatch returns the setter of a flag whose regular expression must match a whole name.
func wholeMatch(re **regexp.Regexp) func(string) error {
	return func(text string) (err error) {
		if _, err = regexp.Compile(text); err == nil {
			*re, err = regexp.Compile("^(?s:" + text + ")$")
		}
		return err
	}
}

// addPattern adds the flags -NAMES and -except-NAMES.
func addPattern(fs *flag.FlagSet, names string, p *importer.Pattern) {
	fs.Func(names, "include only the "+names+" whose full name matches this `REGEXP`", wholeMatch(&p.Only))
	fs.Func("except-"+names, "exclude the "+names+" whose full name matches this `REGEXP`", wholeMatch(&p.Except))
}

// importConnections limits an import's connections to the node. They are kept open, because a new
// connection per request would exhaust the machine's ports with hundreds of queues.
const importConnections = 32

// run runs an import with a progress line that counts in this unit, and prints its summary.
func (f *importFlags) run(r *apiRequest, unit string, run func(context.Context) (importer.Summary, error)) error {
	job := &f.job
	if job.Follow && job.Finish {
		return errors.New("-follow does not end by itself; stop it, and then use -finish")
	}
	if err := r.node.trust(); err != nil { // load the CA now, because several first requests would do so concurrently
		return err
	}
	transport, isOwn := r.node.client.Transport.(*http.Transport)
	if !isOwn {
		transport = http.DefaultTransport.(*http.Transport).Clone()
	}
	transport.MaxConnsPerHost, transport.MaxIdleConnsPerHost = importConnections, importConnections
	r.node.client.Transport = transport
	defer transport.CloseIdleConnections()
	out := &importOutput{progress: r.progress(unit), job: job}
	r.Stderr = out.to(r.Stderr)
	stdout := out.to(r.Stdout)
	job.Say = func(line string) { fmt.Fprintln(stdout, printable.Line(line)) }
	job.Warn = func(line string) { fmt.Fprintln(r.Stderr, "warning:", printable.Line(line)) }
	job.Call = func(ctx context.Context, method, path string, body []byte) ([]byte, error) {
		within := apiRequest{Env: r.Env, ctx: ctx, node: r.node}
		answer, err := within.send(method, path, body)
		if refused, ok := errors.AsType[*statusError](err); ok {
			inOneLine := strings.Replace(err.Error(), "\n"+guestHint, ". "+guestHint, 1)
			err = &importer.StatusError{Status: refused.status, Err: errors.New(inOneLine)}
		}
		return answer, err
	}
	if err := job.CheckRelease(r.ctx); err != nil {
		return err
	}
	stop := func() {}
	if !f.isService {
		stop = out.showProgress()
	}
	summary, err := run(r.ctx)
	stop()
	if err := printSummary(r.Stdout, summary); err != nil {
		return err
	}
	job.Remind()
	incomplete := listLeft(r.Stderr, job.Left(), job.DryRun)
	switch interrupted := r.ctx.Err() != nil && errors.Is(err, context.Cause(r.ctx)) || errors.Is(err, context.Canceled); {
	case interrupted && job.Follow:
	case interrupted:
		return errors.New("interrupted; run the same command again to resume")
	case err == nil && job.DryRun:
		job.Say("nothing has changed")
	case err != nil: // a line break in a name from the source must not start a new line
		return errors.New(printable.Line(err.Error()))
	}
	return incomplete
}

// listLeft prints what an import has not migrated, and returns an error if there is anything.
func listLeft(w io.Writer, lines []string, dryRun bool) error {
	for _, line := range lines {
		fmt.Fprintln(w, "left:", printable.Line(line))
	}
	switch {
	case len(lines) == 0:
		return nil
	case dryRun:
		return fmt.Errorf("the import would leave %s", counted(len(lines), "object"))
	}
	return fmt.Errorf("the import has left %s; remove the causes and run it again", counted(len(lines), "object"))
}

func printSummary(w io.Writer, summary importer.Summary) error {
	for _, row := range summary {
		for i, cell := range row {
			switch cell := cell.(type) {
			case int64:
				row[i] = thousands(cell)
			case string:
				row[i] = printable.Line(cell)
			}
		}
	}
	return printRows(w, summary)
}

// importOutput keeps the lines of several goroutines and the progress line from mixing.
type importOutput struct {
	mu       sync.Mutex
	progress *progress
	job      *importer.Job
}

type writerFunc func([]byte) (int, error)

func (f writerFunc) Write(p []byte) (int, error) { return f(p) }

func (o *importOutput) to(w io.Writer) io.Writer {
	return writerFunc(func(p []byte) (int, error) {
		o.mu.Lock()
		defer o.mu.Unlock()
		o.progress.end()
		return w.Write(p)
	})
}

// showProgress shows the job's counts, rate and time left until stop is called.
func (o *importOutput) showProgress() (stop func()) {
	ticker, stopped := time.NewTicker(max(o.progress.step(), time.Second)), make(chan struct{})
	var showing sync.WaitGroup
	showing.Go(func() {
		for before, then := int64(0), time.Now(); ; {
			select {
			case <-stopped:
				return
			case now := <-ticker.C:
				done := o.job.Done.Load()
				o.mu.Lock()
				o.progress.print(progressLine(done, o.job.Total.Load(), float64(done-before)/now.Sub(then).Seconds()))
				o.mu.Unlock()
				before, then = done, now
			}
		}
	})
	return func() {
		ticker.Stop()
		close(stopped)
		showing.Wait()
		o.progress.end()
	}
}

func progressLine(done, total int64, perSecond float64) string {
	line := thousands(done)
	if total > done {
		line += fmt.Sprintf(" of %s (%d %%)", thousands(total), percent(done, total))
	}
	line += ", " + thousands(int64(perSecond)) + " per second"
	if total > done && perSecond >= 1 {
		const shownMax = 1000 * 3600 // in seconds
		line += fmt.Sprintf(", %v left", time.Duration(min(float64(total-done)/perSecond+1, shownMax))*time.Second)
	}
	return line
}
