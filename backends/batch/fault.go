package batch

import (
	"cmp"
	"errors"
	"fmt"
	"strings"
	"unicode"

	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/gat/x/lazyregexp"
)

// A Fault recognizes and classifies one kind of error from a scheduler's commands.
type Fault struct {
	Match *lazyregexp.Regexp
	Class gat.Class
	About Subject // the part of the job that was rejected
	Hint  string  // advice for the user, if About does not imply any
	Key   string  // the site setting that the hint tells the user to change; may be empty

	JobLimit bool // the site may accept fewer jobs; the error matches [gat.ErrJobLimit]
}

// A jobLimitError makes an error match [gat.ErrJobLimit] without changing its message.
type jobLimitError struct{ error }

func (jobLimitError) Is(target error) bool { return target == gat.ErrJobLimit }

// A Subject is the part of a job that a scheduler rejects.
type Subject int

// The parts of a job for which a scheduler can reject it.
const (
	Nothing Subject = iota
	Queue
	Account
	Constraint
	Walltime
	Nodes
	Cores
	Memory
	GPUs
	NativeFlags
	Size // more of an unspecified resource than any node has
)

// rejection returns the error for a rejected job. The message starts with the same text whether this
// package, the submit command or the queue detected the problem.
func rejection(about Subject, spec gat.JobSpec, limit string) error {
	r := spec.Resources
	amounts := nodeAmounts(r)
	combined := about == Size && r.Nodes <= 1 && len(amounts) > 1
	if about == Size {
		switch {
		case r.GPUs > 0:
			about = GPUs
		case r.Nodes > 1:
			about = Nodes
		case r.Memory > 0 && r.Cores <= 1:
			about = Memory
		default:
			about = Cores
		}
	}

	var problem, key string
	switch about {
	case Queue:
		problem = fmt.Sprintf("the queue %q does not exist or does not accept the job", r.Queue)
		key = "queue"
		if r.Queue == "" {
			problem = "no queue accepts the job"
		}
	case Account:
		problem = fmt.Sprintf("the account %q does not exist or you may not use it", r.Account)
		key = "account"
		if r.Account == "" {
			problem = "the scheduler requires an account"
		}
	case Constraint:
		problem = fmt.Sprintf("no node satisfies the constraint %q", r.Constraint)
		key = "constraint"
	case Walltime:
		problem = fmt.Sprintf("the wall time %s is over the queue's limit", Span(r.Walltime))
		key = "walltime"
		if r.Walltime == 0 {
			problem = "the queue requires a wall time, or its default wall time is over its limit"
		}
	case Nodes:
		problem = fmt.Sprintf("the scheduler cannot provide %d nodes for one job", max(r.Nodes, 1))
		key = "pilots"
	case Cores:
		problem = fmt.Sprintf("no node has %d cores", max(r.Cores, 1))
		key = "cores"
	case Memory:
		problem = fmt.Sprintf("no node has %d MiB of memory", r.Memory>>20)
		key = "memory"
	case GPUs:
		problem = fmt.Sprintf("no node has %d GPUs", r.GPUs)
		key = "gpus"
	case NativeFlags:
		problem = "the scheduler does not recognize a flag or resource of the job"
		key = "native"
	}

	if combined {
		problem = "no node has " + strings.Join(amounts, " and ") + " together"
	}
	if limit != "" {
		problem += " (" + limit + ")"
	}
	return &gat.Error{Class: gat.Invalid, Op: gat.OpSubmit, Err: errors.New(problem), Key: key}
}

// nodeAmounts describes the resources of r that a node may lack.
func nodeAmounts(r gat.Resources) (amounts []string) {
	if r.GPUs > 0 {
		amounts = append(amounts, fmt.Sprintf("%d GPUs", r.GPUs))
	}
	if r.Cores > 1 {
		amounts = append(amounts, fmt.Sprintf("%d cores", r.Cores))
	}
	if r.Memory > 0 {
		amounts = append(amounts, fmt.Sprintf("%d MiB of memory", r.Memory>>20))
	}
	return amounts
}

// fault converts the output and exit status of a failed command into a classified error.
func (d *Dialect) fault(op gat.Op, spec gat.JobSpec, out, stderr string, status int) error {
	message := d.summarize(stderr)
	if message == "" {
		message = d.summarize(out)
	}
	if message == "" {
		message = fmt.Sprintf("exit status %d without a message", status)
	}

	if status == 127 && strings.Contains(stderr, "not found") {
		return &gat.Error{Class: gat.Permanent, Op: op, Err: errors.New(message),
			Hint: fmt.Sprintf("check that this host submits %[2]s jobs, and that %[1]s is on the PATH of a non-interactive login", d.Tool, d.Title)}
	}

	advice := ""
	if op == gat.OpSubmit && d.RefusalHint != nil {
		advice = d.RefusalHint(spec.Resources)
	}

	text := stderr + "\n" + out
	for _, f := range append(d.Faults, commonFaults...) {
		if !f.Match.MatchString(text) {
			continue
		}
		if f.About != Nothing && op == gat.OpSubmit {
			return rejection(f.About, spec, d.Title+" reports: "+message)
		}

		err := fmt.Errorf("%s reports: %s", d.Title, message)
		if f.JobLimit && op == gat.OpSubmit {
			err = jobLimitError{err}
		}
		return &gat.Error{Class: f.Class, Op: op, Err: err, Hint: cmp.Or(f.Hint, advice), Key: f.Key}
	}

	class := gat.Permanent
	if op == gat.OpStatus { // a failed listing is always worth a retry
		class = gat.Transient
	}
	return &gat.Error{Class: class, Op: op, Err: fmt.Errorf("%s reports: %s", d.Title, message), Hint: advice}
}

// HintUnavailable is the hint of a [Fault] for a scheduler that does not respond.
const HintUnavailable = "try again when the scheduler responds"

// HintJobLimit is the hint of a [Fault] for a user who has reached the maximum number of jobs.
const HintJobLimit = "wait for your other jobs to end, or request fewer pilots with --set pilots=N"

// HintArraySize is the hint of a [Fault] for a job array that is too large.
const HintArraySize = "request fewer pilots with --set pilots=N, or avoid job arrays with --set shape=single"

// commonFaults holds the faults that are common to all schedulers.
var commonFaults = []Fault{
	{Match: lazyregexp.New(`(?i)timed out|time-?out|temporarily unavailable|try again|connection (refused|reset|closed)|cannot connect|can't connect|unable to (connect|contact)|could not connect|communication (failure|error)|no route to host|server (is )?(down|not running|busy)`), Class: gat.Transient, Hint: HintUnavailable},
	{Match: lazyregexp.New(`(?i)permission denied|not authori[sz]ed|access denied|not allowed|unauthori[sz]ed`), Class: gat.Denied},
}

// maxQuotedOutput is the maximum length, in bytes, of scheduler output quoted in an error.
const maxQuotedOutput = 400

// summarize joins a command's output into one line, without the command's name and without control characters.
func (d *Dialect) summarize(text string) string {
	var lines []string
	n := 0
	for line := range strings.Lines(text) {
		line = strings.TrimSpace(clean(line))
		for _, p := range []string{d.Tool + ": ", "error: ", "Exiting."} {
			line = strings.TrimPrefix(line, p)
		}
		if strings.HasPrefix(strings.ToLower(line), "usage: ") {
			break // the error comes before the usage text
		}
		if line == "" || (len(lines) > 0 && lines[len(lines)-1] == line) {
			continue
		}
		n += len(line)
		if n > maxQuotedOutput {
			break
		}
		lines = append(lines, line)
	}
	return strings.Join(lines, "; ")
}

// clean removes control characters and invalid UTF-8, and replaces tabs with spaces.
func clean(s string) string {
	return strings.Map(func(r rune) rune {
		if r == '\t' {
			return ' '
		}
		if unicode.IsControl(r) || r == '\uFFFD' {
			return -1
		}
		return r
	}, strings.ToValidUTF8(s, ""))
}
