package batch

import (
	"fmt"
	"strings"
	"time"

	"github.com/zorilla-grid/zorilla/gat"
)

// How describes how the underlying login to the scheduler's host was authenticated.
func (l *login) How() string {
	if d, ok := l.Login.(gat.Described); ok {
		return d.How()
	}
	return ""
}

// observed calls run, which executes the shell code text, and reports the command to l.observe. The report
// omits the setup code that is added around text, so that equal commands have equal reports.
func (l *login) observed(text, in string, args []string, run func() (commandResult, error)) (commandResult, error) {
	began := time.Now()
	a, err := run()
	if l.observe == nil {
		return a, err
	}
	c := gat.Command{Argv: args}
	text = strings.TrimPrefix(text, cLocale)
	if text != runOnce {
		c.Argv = append([]string{"sh", "-c", strings.TrimSpace(text), "sh"}, args...)
	}
	op := gat.Operation{Op: gat.OpCommand, Detail: c.Text(), Up: int64(len(in)), Down: int64(len(a.stdout) + len(a.stderr)), At: began, Took: time.Since(began), Err: err}
	if err == nil && a.status != 0 {
		op.Err = fmt.Errorf("exit status %d", a.status)
	}
	l.observe(op)
	return a, err
}
