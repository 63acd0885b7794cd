package cli

import (
	"fmt"
	"io"
	"os"
	"time"
)

// progress shows a long job's progress on Stderr. On a terminal it rewrites one line. Otherwise it
// prints a line at intervals, so that a short job adds nothing to a log. It is not safe for
// concurrent use.
type progress struct {
	w        io.Writer
	what     string
	terminal bool
	next     time.Time
}

const (
	terminalStep = 200 * time.Millisecond
	lineStep     = 15 * time.Second
)

func (env Env) progress(what string) *progress {
	p := &progress{w: env.Stderr, what: what}
	if f, is := env.Stderr.(*os.File); is {
		info, err := f.Stat()
		p.terminal = err == nil && info.Mode()&os.ModeCharDevice != 0
	}
	p.next = time.Now().Add(p.step())
	return p
}

func (p *progress) step() time.Duration {
	if p.terminal {
		return terminalStep
	}
	return lineStep
}

// show updates the display with the number of bytes done.
func (p *progress) show(done, total int64) {
	now := time.Now()
	if now.Before(p.next) {
		return
	}
	p.next = now.Add(p.step())
	p.print(fmt.Sprintf("%s of %s (%d %%)", inBytes(done), inBytes(total), percent(done, total)))
}

func (p *progress) print(text string) {
	begin, end := "", "\n"
	if p.terminal {
		begin, end = "\r\x1b[K", ""
	}
	fmt.Fprintf(p.w, "%s%s: %s%s", begin, p.what, text, end)
}

// end erases the progress line.
func (p *progress) end() {
	if p.terminal {
		fmt.Fprint(p.w, "\r\x1b[K")
	}
}

func percent(done, total int64) int64 {
	if total <= 0 {
		return 100
	}
	return int64(float64(done) / float64(total) * 100)
}
