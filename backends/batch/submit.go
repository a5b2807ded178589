package batch

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/gat/lazyregexp"
)

// one is shell code that runs the command in its arguments once, with the job script as standard input.
const one = `exec "$@"`

// readable is shell code that lets a submit command read its own temporary files, whatever the account's
// umask is.
const readable = "umask u+rw 2>/dev/null\n"

// several is shell code that runs a submit command "$1" times with the same script. It stops at the first
// failure.
const several = `gat_n=$1; shift
gat_script=$(cat)
while [ "$gat_n" -gt 0 ]; do
	gat_n=$((gat_n - 1))
	printf '%s\n' "$gat_script" | "$@" || exit
done`

// Submit submits the jobs of spec. An array takes one submission, or several if it exceeds the scheduler's
// maximum array size.
func (l *login) Submit(ctx context.Context, spec gat.JobSpec) ([]gat.JobID, error) {
	d := l.d
	if err := d.valid(spec); err != nil {
		return nil, err
	}
	facts, err := l.permitting(ctx, spec)
	if err != nil {
		return nil, err
	}
	var all []gat.JobID
	for left := max(spec.Count, 1); left > 0; {
		tasks, times := 1, left
		if most := d.maxTasks(facts); spec.Resources.Shape == gat.Array && most > 0 {
			tasks, times = min(left, most), 1
		}
		ids, err := l.submit(ctx, d.job(spec, tasks, facts), times)
		l.submitted(ids)
		all = append(all, ids...)
		if err != nil {
			return all, err
		}
		left -= len(ids)
	}
	return all, nil
}

// permitting returns the site's facts, and an error if they show that the job cannot run.
func (l *login) permitting(ctx context.Context, spec gat.JobSpec) (*Facts, error) {
	facts, err := l.known(ctx)
	switch class := gat.ClassOf(err); {
	case err != nil && (class == gat.Transient || class == gat.Invalid || ctx.Err() != nil):
		return nil, err
	case err != nil:
		return &Facts{}, nil // a site may refuse the probe and still accept jobs
	}
	return facts, facts.allow(spec)
}

// script renders a job's script with its files.
func (l *login) script(j *Job) (string, error) {
	d := l.d
	most := d.MaxScript
	if j.Facts != nil && j.Facts.MaxScript > 0 {
		most = j.Facts.MaxScript
	}
	script := d.script(j, func(data []byte) []byte { return encoded(l.files.squeeze(data)) })
	if most > 0 && len(script) > most {
		return "", &gat.Error{Class: gat.Invalid, Op: gat.OpSubmit, Err: fmt.Errorf("the job script with its files is %d bytes long, but %s accepts at most %d", len(script), d.Title, most),
			Hint: "name a directory that this host and the nodes share", Key: "shared"}
	}
	return script, nil
}

// maxTasks returns the maximum number of jobs in an array.
func (d *Dialect) maxTasks(f *Facts) int {
	if f != nil && f.MaxTasks > 0 {
		return min(d.MaxTasks, f.MaxTasks)
	}
	return d.MaxTasks
}

// submit submits j the given number of times, in one remote command.
func (l *login) submit(ctx context.Context, j *Job, times int) ([]gat.JobID, error) {
	d := l.d
	argv, err := d.Submit(j)
	if err != nil {
		return nil, invalid(gat.OpSubmit, err)
	}
	script, err := l.script(j)
	if err != nil {
		return nil, err
	}
	text, args := one, argv
	if times > 1 {
		text, args = several, append([]string{fmt.Sprint(times)}, argv...)
	}
	a, err := l.sh(ctx, readable+text, script, args...)
	ids := d.IDs(a.out, j)
	if n := times * j.Count; len(ids) > n {
		ids = ids[len(ids)-n:] // earlier matches are a wrapper's output
	}
	switch {
	case err != nil:
		if _, ok := errors.AsType[notRun](err); !ok {
			err = unsure(err)
		}
		return ids, err
	case a.status != 0:
		err := d.fault(gat.OpSubmit, j.Spec, a.out, a.complaint, a.status)
		if d.unsure(a) {
			err = unsure(err)
		}
		return ids, err
	case len(ids) == 0:
		return nil, unsure(fmt.Errorf("%s printed no job ID: %q", d.Tool, d.said(a.out+"\n"+a.complaint)))
	case len(ids) < times*j.Count:
		return ids, unsure(fmt.Errorf("%s printed %d job IDs for %d jobs", d.Tool, len(ids), times*j.Count))
	}
	return ids, nil
}

// unsure marks err as the error of a submission that may have succeeded, unless err is a definite
// rejection.
func unsure(err error) error {
	switch gat.ClassOf(err) {
	case gat.Invalid, gat.Denied, gat.NotFound:
		return err // definitely rejected
	}
	if e, ok := errors.AsType[*gat.Error](err); ok {
		u := *e
		u.Class, u.Err = gat.Transient, fmt.Errorf("%w: %w", gat.ErrUnsure, e.Err)
		return &u
	}
	return &gat.Error{Class: gat.Transient, Op: gat.OpSubmit, Err: fmt.Errorf("%w: %w", gat.ErrUnsure, err)}
}

// late matches the messages of commands that timed out or lost their connection.
var late = lazyregexp.New(`(?i)timed out|time-?out|connection (was )?(reset|closed)|broken pipe`)

// refused matches the messages of commands that never reached the scheduler.
var refused = lazyregexp.New(`(?i)connection refused|connect failure|no route to host|unable to (contact|resolve)`)

// unsure reports whether a failed command may have submitted jobs, because it timed out or was killed.
func (d *Dialect) unsure(a answer) bool {
	text := a.complaint + "\n" + a.out
	if refused.MatchString(text) {
		return false
	}
	signalled := a.status > 128 && a.status <= 128+15 // statuses from 153 up are PBS rejections
	return signalled || late.MatchString(text) || d.Unsure != nil && d.Unsure.MatchString(text)
}

func (l *login) submitted(ids []gat.JobID) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, id := range ids {
		l.submittedAt = time.Now()
		l.memo(id).submitted = l.submittedAt
	}
}

// allow returns an error if spec requests something that the site is known to lack. Some schedulers would
// reject such a job and others would leave it queued forever. This check gives the same message for both.
func (f *Facts) allow(spec gat.JobSpec) error {
	r := spec.Resources
	if f == nil || len(f.Info.Queues) == 0 {
		return nil
	}
	if r.Queue != "" && !strings.ContainsAny(r.Queue, ",@*") {
		if _, ok := f.queue(r.Queue); !ok {
			var names []string
			for _, q := range f.Info.Queues {
				names = append(names, q.Name)
			}
			return refusal(Queue, spec, "the queues are "+strings.Join(names, ", "))
		}
	}
	if f.Info.AccountNeeded && r.Account == "" && len(r.Native) == 0 && len(f.Info.Accounts) != 1 {
		return refusal(Account, spec, strings.Join(f.Info.Accounts, ", "))
	}
	q, ok := f.queue(r.Queue)
	if !ok {
		q = f.widest()
	}
	if q.MaxWalltime > 0 && r.Walltime > q.MaxWalltime {
		return refusal(Walltime, spec, fmt.Sprintf("%s in %s", Span(q.MaxWalltime), q.Name))
	}
	if q.Nodes > 0 && r.Nodes > q.Nodes {
		return refusal(Nodes, spec, fmt.Sprintf("%s has %d nodes", q.Name, q.Nodes))
	}
	if n := f.Largest[q.Name]; n.Cores > 0 && r.Cores > n.Cores {
		return refusal(Cores, spec, fmt.Sprintf("the largest node in %s has %d", q.Name, n.Cores))
	} else if n.Memory > 0 && r.Memory > n.Memory {
		return refusal(Memory, spec, fmt.Sprintf("the largest node in %s has %d MiB", q.Name, n.Memory>>20))
	} else if n.GPUs > 0 && r.GPUs > n.GPUs {
		return refusal(GPUs, spec, fmt.Sprintf("the largest node in %s has %d", q.Name, n.GPUs))
	}
	if names := f.Features[q.Name]; f.Features != nil && identifier.MatchString(r.Constraint) {
		for _, name := range names {
			if name == r.Constraint {
				return nil
			}
		}
		return refusal(Constraint, spec, "the node features in "+q.Name+" are: "+strings.Join(names, " "))
	}
	return nil
}

// widest returns the combined limits of all queues, for jobs that may go to any queue.
func (f *Facts) widest() gat.QueueState {
	all := gat.QueueState{Name: "any queue"}
	for _, q := range f.Info.Queues {
		if q.MaxWalltime == 0 || q.Nodes == 0 {
			return gat.QueueState{}
		}
		all.MaxWalltime, all.Nodes = max(all.MaxWalltime, q.MaxWalltime), all.Nodes+q.Nodes
	}
	return all
}

// Cancel cancels jobs, up to idsAtOnce with each command.
func (l *login) Cancel(ctx context.Context, ids ...gat.JobID) error {
	if err := l.usable(ctx, gat.OpCancel); err != nil {
		return err
	}
	var ours []gat.JobID
	for _, id := range ids {
		if l.d.ID(id) {
			ours = append(ours, id)
		}
	}
	l.mu.Lock()
	for _, id := range ours {
		l.memo(id).cancelled = true
	}
	l.mu.Unlock()
	var errs []error
	for len(ours) > 0 {
		part := ours[:min(len(ours), idsAtOnce)]
		ours = ours[len(part):]
		if err := l.cancel(ctx, part); err != nil {
			errs = append(errs, err)
		}
	}
	if len(errs) == 1 {
		return errs[0]
	}
	return errors.Join(errs...)
}

// idsAtOnce is the maximum number of job IDs on one command line.
const idsAtOnce = 500

func (l *login) cancel(ctx context.Context, ids []gat.JobID) error {
	a, err := l.sh(ctx, plain+one, "", l.d.Cancel(ids)...)
	if err != nil {
		return err
	}
	if a.status == 0 {
		return nil
	}
	// Jobs that no longer exist are not an error, whatever the command's exit status.
	var rest strings.Builder
	for line := range strings.Lines(a.complaint + "\n" + a.out) {
		if strings.TrimSpace(line) != "" && (l.d.Gone == nil || !l.d.Gone.MatchString(line)) {
			rest.WriteString(line)
		}
	}
	if rest.Len() == 0 && a.complaint+a.out != "" {
		return nil
	}
	return l.d.fault(gat.OpCancel, gat.JobSpec{}, "", rest.String(), a.status)
}
