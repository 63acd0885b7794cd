package cli

import (
	"context"
	"flag"
	"fmt"
	"io"
	"slices"
	"strings"
)

// The scripts call the binary for each completion, so they stay correct after an upgrade. If the
// binary suggests nothing, the shell completes file names.
var completionScripts = map[string]string{
	"bash": `_polylog() {
	local IFS=$'\n'
	COMPREPLY=($(polylog completion words "${COMP_WORDS[@]:1:COMP_CWORD}"))
}
complete -o default -F _polylog polylog
`,
	"zsh": `#compdef polylog
_polylog() {
	local -a offered=(${(f)"$(polylog completion words "${(@)words[2,CURRENT]}")"})
	if (($#offered)); then compadd -a offered; else _files; fi
}
if [[ $funcstack[1] == _polylog ]]; then _polylog; else compdef _polylog polylog; fi
`,
	"fish": `complete -c polylog -a '(polylog completion words (commandline -opc)[2..] (commandline -ct | string collect -a))'
`,
}

func completionCommand() Command {
	return Command{
		Name: "completion", Summary: "print a shell completion script",
		Usage: `polylog completion bash|zsh|fish

Prints a completion script. To load it, add one of these lines to your shell's startup file:

  source <(polylog completion bash)
  source <(polylog completion zsh)
  polylog completion fish | source`,
		Run: runCompletion,
	}
}

func runCompletion(ctx context.Context, env Env, args []string) int {
	if len(args) > 0 && args[0] == "words" {
		for _, word := range complete(ctx, args[1:]) {
			fmt.Fprintln(env.Stdout, word)
		}
		return ExitOK
	}
	fs := env.Flags()
	if code, ok := env.Parse(fs, args); !ok {
		return code
	}
	script, known := completionScripts[fs.Arg(0)]
	if !known || fs.NArg() != 1 {
		return env.Misused("takes bash, zsh or fish")
	}
	fmt.Fprint(env.Stdout, script)
	return ExitOK
}

// offer collects the commands and flags that a usage lists. Its methods do nothing on a nil
// receiver.
type offer struct{ commands, flags []string }

func (o *offer) addCommands(table ...Command) {
	for i := 0; o != nil && i < len(table); i++ {
		o.commands = append(o.commands, table[i].Name)
	}
}

func (o *offer) addFlags(fs *flag.FlagSet) {
	if o != nil {
		fs.VisitAll(func(f *flag.Flag) { o.flags = append(o.flags, "-"+f.Name) })
	}
}

// complete returns the completions of the last typed word. It runs commands only with their names
// and -h, so that none of them has any effect.
func complete(ctx context.Context, typed []string) (words []string) {
	if len(typed) == 0 {
		typed = []string{""}
	}
	last, typed := typed[len(typed)-1], typed[:len(typed)-1]
	if len(typed) > 0 && typed[0] == "help" {
		typed = typed[1:]
	}
	for n := 0; ; n++ {
		var o offer
		Run(ctx, Env{Stdout: io.Discard, Stderr: io.Discard, offer: &o}, append(typed[:n:n], "-h"))
		if n < len(typed) && slices.Contains(o.commands, typed[n]) {
			continue
		}
		if n == len(typed) {
			words = o.commands
		}
		if strings.HasPrefix(last, "-") {
			words = o.flags
		}
		for i := 0; i < len(words) && strings.HasPrefix(last, "--"); i++ {
			words[i] = "-" + words[i]
		}
		return slices.DeleteFunc(words, func(word string) bool { return !strings.HasPrefix(word, last) })
	}
}
