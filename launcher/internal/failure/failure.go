// Package failure explains why a program failed at a site although it works on this machine.
//
// Nobody can predict which libraries a program opens, or which models it downloads. This package therefore reads
// the end of the program's error output, and looks for the missing item on this machine. Each hint has the flags
// that supply the item.
//
// The output comes from a site and is not trusted. It only selects a hint, and never causes a file to be sent.
package failure

import (
	"path/filepath"
	"slices"
	"strings"
	"sync"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/gat/x/lazyregexp"
	"github.com/zorilla-grid/zorilla/gat/x/usershell"
	"github.com/zorilla-grid/zorilla/launcher/format"
	"github.com/zorilla-grid/zorilla/launcher/internal/command"
	"github.com/zorilla-grid/zorilla/launcher/workload/tasks"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

const (
	exitNotFound = 127 // exit status of a shell that cannot find a program
	maxName      = 100 // bytes of a program's name that are shown
	maxSearches  = 16  // distinct items that are searched for on this machine, because a site chooses them
)

// A Job describes the job whose failures are explained.
type Job struct {
	Root string   // absolute path of the project; empty if there is none
	Env  []string // the variables of --env, as K=V
	// Mentions reports whether the command or its source files contain a text.
	Mentions func(text string) bool
}

// An Explainer explains the failures of one job. It is safe for concurrent use.
type Explainer struct {
	job Job

	mu    sync.Mutex
	known map[string]string // explanations by the name of the missing item
}

// NewExplainer returns the explainer for a job.
func NewExplainer(job Job) *Explainer { return &Explainer{job: job, known: make(map[string]string)} }

// ExplainOutputs is like [Explainer.Explain], but also reads standard output if standard error is blank.
func (e *Explainer) ExplainOutputs(exit wire.Exit, ends tasks.OutputEnds) string {
	text := e.Explain(exit, ends.ErrorText())
	if text == "" && ends.UsesStdout() { // a blank standard error can be a sign too
		return e.Explain(exit, nil)
	}
	return text
}

// Explain returns a warning with a hint for a failed worker or task, or "" if the cause is unknown. Output is the
// end of its error output.
func (e *Explainer) Explain(exit wire.Exit, output []byte) string {
	if exit.Reason != wire.ExitProgram || exit.OK() {
		return ""
	}
	text := strings.TrimSpace(string(output))

	if name := missingLibrary(text); name != "" {
		return e.search(name, func() string { return explainLibrary(name, e.job.Root) })
	}
	if explanation := explainFullPath(text, exit); explanation != "" {
		return explanation
	}
	if program := missingProgram(text, exit); program != "" {
		return hint.Add(format.NotOnPath(format.Shortened(program, maxName)), command.SendHint(program))
	}
	for _, c := range caches {
		if c.failure.MatchString(text) {
			return e.search(c.variable, func() string { return c.explain(e.job) })
		}
	}

	switch {
	case strings.Contains(text, "Fontconfig head is null"):
		return hint.Add("Java found no fonts on the host", "to use a Java that has fonts, add --with openjdk")
	case strings.Contains(text, "Fontconfig error: Cannot load default config file"):
		return e.search("fonts", explainFonts)
	case strings.Contains(text, "multiprocessing/") && socketDenied.MatchString(text):
		return hint.Add("the sandbox on this host allows no Unix sockets, which multiprocessing needs for forkserver and Manager",
			`call multiprocessing.set_start_method("spawn") and use no Manager, or use a host with user namespaces`)
	case text == "" && exit.Code == exitNotFound: // the error output went to a file
		return hint.Add("exit status 127 usually means that a program was not found", format.WithHint(""))
	}
	return ""
}

// search returns the result of explain, which it calls only once for each item.
func (e *Explainer) search(item string, explain func() string) string {
	e.mu.Lock()
	defer e.mu.Unlock()
	text, ok := e.known[item]
	if !ok && len(e.known) < maxSearches {
		text = explain()
		e.known[item] = text
	}
	return text
}

// socketDenied matches the end of Python's traceback when a seccomp filter has denied a new socket.
var socketDenied = lazyregexp.New(`_socket\.socket\.__init__.*\n(?:.*\n)?PermissionError: \[Errno 1\]`)

// notStarted matches the messages of Python, Java and make about a program that is not on the PATH.
var notStarted = lazyregexp.New(`(?m)raise child_exception_type\(.*\nFileNotFoundError: [^']*'([\w.+-]+)'|` +
	`Cannot run program "([\w.+-]+)".*(?:error=|error: )2\b|` +
	`(?:^|\s)([\w.+-]+): (?:No such file or directory|(?:[Cc]ommand )?not found)\nmake\S*: \*\*\* .*Error 127`)

// missingProgram returns the name of the program whose absence caused a failure, or "".
func missingProgram(output string, exit wire.Exit) string {
	if m := notStarted.FindStringSubmatch(output); m != nil {
		return strings.Join(m[1:], "")
	}
	if exit.Code != exitNotFound {
		return ""
	}
	return format.ProgramNotFound(output[strings.LastIndexByte(output, '\n')+1:])
}

// inputFlag returns the flag that sends a local file to the path dst.
func inputFlag(file, dst string) string {
	if real, err := filepath.EvalSymlinks(file); err == nil {
		file = real
	}
	return "--input " + usershell.Quote(file+":"+dst)
}

// sets reports whether the job's --env sets a variable.
func (j Job) sets(name string) bool {
	return slices.ContainsFunc(j.Env, func(kv string) bool { return strings.HasPrefix(kv, name+"=") })
}
