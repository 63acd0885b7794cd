package cli

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/polylog-broker/polylog/gateway/cli/shell"
	"github.com/polylog-broker/polylog/gateway/config"
	"github.com/polylog-broker/polylog/gateway/server"
	"github.com/polylog-broker/polylog/internal/printable"
)

// Exit statuses of the polylog command.
const (
	ExitOK     = 0 // the command succeeded
	ExitFailed = 1 // the command failed, or found a problem that it checks for, such as corruption
	ExitUsage  = 2 // the command line is invalid
)

// Command is one row of a command table. It is immutable.
type Command struct {
	Name    string // as typed on the command line
	Summary string // one line for the list of commands, without a full stop
	// Usage is the text of `polylog help Name`: the synopsis, followed by a description. The list of
	// flags is generated and appended.
	Usage string
	// Run executes the command with the arguments that follow its name, and returns the exit status.
	// It returns soon after ctx ends.
	Run func(ctx context.Context, env Env, args []string) int

	heading string // if set, this command starts a group with this heading in the list of commands
}

// Env holds a command's inputs and outputs, apart from its arguments.
type Env struct {
	Stdin          io.Reader // nil means the process's standard input
	Stdout, Stderr io.Writer
	Version        string // the build's version; empty if none was set at build time
	// Program is the name by which the process was started. The image links to the binary under the
	// names of RabbitMQ's tools, and as sh.
	Program string
	// Ends is notified of the final outcome of a broker's messages. It may be nil.
	Ends server.EndObserver

	path  string // the words typed so far: "polylog check"
	usage string // Usage of the running command
	offer *offer // if set, collects the commands and flags for shell completion

	dashedPaths bool            // see apiCall
	interrupted <-chan struct{} // closed at Ctrl-C
}

// Run executes the command that args (without the program's name) ask for, and returns the exit
// status of the process.
func Run(ctx context.Context, env Env, args []string) int {
	env.path, env.usage, env.interrupted = "polylog", "", ctx.Done()
	env.Stdout = printable.NewWriter(env.Stdout) // results contain clients' names and messages
	if tool := filepath.Base(env.Program); slices.Contains(rabbitMQTools, tool) {
		env.path = tool
		return runRabbitMQCheck(ctx, env, args)
	}
	if filepath.Base(env.Program) == "sh" {
		if len(args) < 2 || args[0] != "-c" {
			fmt.Fprintln(env.Stderr, "sh: Polylog's image has no real shell; this one runs only health checks, as sh -c LINE")
			return ExitUsage
		}
		return shell.Run(ctx, args[1], env.Stdout, env.Stderr)
	}
	if len(args) > 0 && (args[0] == "-version" || args[0] == "--version") {
		args = append([]string{"version"}, args[1:]...)
	}
	return Dispatch(ctx, env, commands(), args)
}

// Dispatch runs the table's command that args[0] names, with the remaining args. If the name is
// missing or unknown, it lists the commands.
func Dispatch(ctx context.Context, env Env, table []Command, args []string) int {
	if len(args) == 0 {
		env.printTable(env.Stderr, table)
		return ExitUsage
	}
	name := args[0]
	switch name {
	case "-h", "-help", "--help":
		env.printTable(env.Stdout, table)
		return ExitOK
	}
	for _, c := range table {
		if c.Name == name {
			env.path, env.usage = env.path+" "+name, c.Usage
			return c.Run(ctx, env, args[1:])
		}
	}
	fmt.Fprintf(env.Stderr, "%s: unknown command %q", env.path, name)
	if near := nearest(name, table); near != "" {
		fmt.Fprintf(env.Stderr, ", did you mean %q?", near)
	}
	fmt.Fprintf(env.Stderr, "\nRun '%s -h' for the list of commands.\n", env.path)
	return ExitUsage
}

// printTable writes the usage of a command with subcommands, such as polylog, and lists them.
func (env Env) printTable(w io.Writer, table []Command) {
	env.offer.addCommands(table...)
	usage := strings.TrimSpace(env.usage)
	if usage == "" {
		usage = env.path + " COMMAND [ARGUMENTS]"
	}
	fmt.Fprintf(w, "usage: %s\n", usage)
	width := 0
	for _, c := range table {
		width = max(width, len(c.Name))
	}
	for i, c := range table {
		if i == 0 || c.heading != "" {
			fmt.Fprintln(w)
		}
		if c.heading != "" {
			fmt.Fprintln(w, c.heading+":")
		}
		fmt.Fprintf(w, "  %-*s  %s\n", width, c.Name, c.Summary)
	}
	fmt.Fprintf(w, "\nRun '%s COMMAND -h' for help with a command.\n", env.path)
}

// Flags returns the set to which the running command adds its flags before it calls Parse.
func (env Env) Flags() *flag.FlagSet {
	fs := flag.NewFlagSet(env.path, flag.ContinueOnError)
	fs.SetOutput(io.Discard) // Parse reports errors itself, once and in Polylog's format
	return fs
}

// wholeBroker lists the commands that take no vhost from the environment, because they would then
// silently leave out the other vhosts and all users.
var wholeBroker = []string{"polylog export", "polylog import"}

// Parse parses the flags in args, and leaves the remaining arguments in fs.Args. If args are
// invalid or ask for help, it prints that and returns false. The command must then exit with the
// returned status.
func (env Env) Parse(fs *flag.FlagSet, args []string) (code int, ok bool) {
	if f := fs.Lookup("vhost"); f != nil && !fs.Parsed() && !slices.Contains(wholeBroker, env.path) {
		f.Usage += "; also $" + config.ClientVhostEnv
		if vhost := os.Getenv(config.ClientVhostEnv); vhost != "" {
			_ = f.Value.Set(vhost) // every text is accepted
		}
	}
	err := fs.Parse(args)
	switch {
	case err == nil:
		return ExitOK, true
	case errors.Is(err, flag.ErrHelp):
		env.printUsage(env.Stdout, fs)
		return ExitOK, false
	}
	// Package flag has no type for this error.
	if typed, unknown := strings.CutPrefix(err.Error(), "flag provided but not defined: -"); unknown {
		if near := nearestFlag(typed, fs); near != "" {
			return env.Misused("%v, did you mean %s?", err, near), false
		}
	}
	return env.Misused("%v", err), false
}

// parseMixed is like Parse, for commands whose flags may also follow their arguments. It returns
// the arguments. Everything after "--" is an argument, and so is a negative number after another
// argument.
func (env Env) parseMixed(fs *flag.FlagSet, args []string) (arguments []string, code int, ok bool) {
	for {
		end := len(args)
		if env.dashedPaths {
			end = firstPath(fs, args)
		}
		if code, ok := env.Parse(fs, args[:end]); !ok {
			return nil, code, false
		}
		parsed := end - fs.NArg()
		rest := args[parsed:]
		if len(rest) == 0 || parsed > 0 && args[parsed-1] == "--" {
			return append(arguments, rest...), ExitOK, true
		}
		arguments, args = append(arguments, rest[0]), rest[1:]
		for len(args) > 0 && isInteger(args[0]) {
			arguments, args = append(arguments, args[0]), args[1:]
		}
	}
}

func isInteger(word string) bool {
	_, err := strconv.ParseInt(word, 10, 64)
	return err == nil
}

// firstPath returns the index of the first word that begins like a flag and has a slash in its
// name, which no flag has. Without such a word it returns len(args).
func firstPath(fs *flag.FlagSet, args []string) int {
	for i := 0; i < len(args); i++ {
		name, _, hasValue := strings.Cut(args[i], "=")
		if !strings.HasPrefix(name, "-") {
			continue
		}
		if strings.Contains(name, "/") {
			return i
		}
		if f := fs.Lookup(strings.TrimLeft(name, "-")); f != nil && !hasValue {
			if b, ok := f.Value.(interface{ IsBoolFlag() bool }); !ok || !b.IsBoolFlag() {
				i++ // the flag's value
			}
		}
	}
	return len(args)
}

// Misused reports an invalid command line, and returns the matching exit status.
func (env Env) Misused(format string, args ...any) int {
	fmt.Fprintf(env.Stderr, "%s: %s\nRun '%s -h' for its usage.\n", env.path, printable.Lines(fmt.Sprintf(format, args...)), env.path)
	return ExitUsage
}

// Failed reports that the command failed, and returns the matching exit status.
func (env Env) Failed(err error) int {
	fmt.Fprintf(env.Stderr, "%s: %s\n", env.path, printable.Lines(fmt.Sprint(err)))
	return ExitFailed
}

func (env Env) printUsage(w io.Writer, fs *flag.FlagSet) {
	fmt.Fprintf(w, "usage: %s\n", strings.TrimSpace(env.usage))
	env.offer.addFlags(fs)
	hasFlags := false
	fs.VisitAll(func(*flag.Flag) { hasFlags = true })
	if hasFlags {
		fmt.Fprint(w, "\nflags:\n")
		fs.SetOutput(w)
		fs.PrintDefaults()
	}
}
