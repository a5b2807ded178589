package batch

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/gat/x/lazyregexp"
)

// runOnce is shell code that runs the command in its arguments once, with the job script as standard input.
const runOnce = `exec "$@"`

// fixUmask is shell code that lets a submit command read its own temporary files, whatever the account's
// umask is.
const fixUmask = "umask u+rw 2>/dev/null\n"

// runRepeatedly is shell code that runs a submit command "$1" times with the same script. It stops at the first
// failure.
const runRepeatedly = `gat_n=$1; shift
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
	facts, err := l.checkLimits(ctx, spec)
	if err != nil {
		return nil, err
	}

	var all []gat.JobID
	for remaining := max(spec.Count, 1); remaining > 0; {
		tasks := 1
		times := remaining
		if limit := d.maxTasks(facts); spec.Resources.Shape == gat.Array && limit > 0 {
			tasks = min(remaining, limit)
			times = 1
		}
		ids, err := l.submit(ctx, d.job(spec, tasks, facts), times)
		l.submitted(ids)
		all = append(all, ids...)
		if err != nil {
			return all, err
		}
		remaining -= len(ids)
	}
	return all, nil
}

// checkLimits returns the description of the site's scheduler, and an error if its queues and limits show
// that the job cannot run.
func (l *login) checkLimits(ctx context.Context, spec gat.JobSpec) (*Facts, error) {
	facts, err := l.cachedFacts(ctx)
	class := gat.ClassOf(err)
	mustStop := class == gat.Transient || class == gat.Invalid || ctx.Err() != nil
	switch {
	case err != nil && mustStop:
		return nil, err
	case err != nil:
		return &Facts{}, nil // submit without checking, because a site may refuse to describe its queues and still accept jobs
	}
	return facts, facts.allow(spec)
}

// script renders a job's script with its files.
func (l *login) script(j *Job) (string, error) {
	d := l.d
	limit := d.MaxScript
	if j.Facts != nil && j.Facts.MaxScript > 0 {
		limit = j.Facts.MaxScript
	}
	script := d.script(j, func(data []byte) []byte { return encoded(l.files.compress(data)) })
	if limit > 0 && len(script) > limit {
		return "", &gat.Error{Class: gat.Invalid, Op: gat.OpSubmit, Err: fmt.Errorf("the job script with its files is %d bytes long, but %s accepts at most %d", len(script), d.Title, limit),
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

	text := runOnce
	args := argv
	if times > 1 {
		text = runRepeatedly
		args = append([]string{fmt.Sprint(times)}, argv...)
	}
	a, err := l.sh(ctx, fixUmask+text, script, args...)
	ids := d.IDs(a.stdout, j)
	if n := times * j.Count; len(ids) > n {
		ids = ids[len(ids)-n:] // use the last IDs; earlier matches were printed by a site's wrapper script
	}

	switch {
	case err != nil:
		if _, ok := errors.AsType[notRun](err); !ok {
			err = unsure(err)
		}
		return ids, err
	case a.status != 0:
		err := j.Facts.withQueues(d.fault(gat.OpSubmit, j.Spec, a.stdout, a.stderr, a.status), j.Spec)
		if d.unsure(a) {
			err = unsure(err)
		}
		return ids, err
	case len(ids) == 0:
		return nil, unsure(fmt.Errorf("%s printed no job ID: %q", d.Tool, d.summarize(a.stdout+"\n"+a.stderr)))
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
		u.Class = gat.Transient
		u.Err = fmt.Errorf("%w: %w", gat.ErrUnsure, e.Err)
		return &u
	}
	return &gat.Error{Class: gat.Transient, Op: gat.OpSubmit, Err: fmt.Errorf("%w: %w", gat.ErrUnsure, err)}
}

// timedOut matches the messages of commands that timed out or lost their connection.
var timedOut = lazyregexp.New(`(?i)timed out|time-?out|connection (was )?(reset|closed)|broken pipe`)

// unreachable matches the messages of commands that never reached the scheduler.
var unreachable = lazyregexp.New(`(?i)connection refused|connect failure|no route to host|unable to (contact|resolve)`)

// unsure reports whether a failed command may have submitted jobs, because it timed out or was killed.
func (d *Dialect) unsure(a commandResult) bool {
	text := a.stderr + "\n" + a.stdout
	if unreachable.MatchString(text) {
		return false
	}
	signalled := a.status > 128 && a.status <= 128+15 // statuses from 153 up are PBS rejections
	if signalled || timedOut.MatchString(text) {
		return true
	}
	return d.Unsure != nil && d.Unsure.MatchString(text)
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

	if f.lacksQueue(r.Queue) {
		return nil // the queue may be hidden, so only the scheduler knows whether it exists
	}

	noAccount := r.Account == "" && len(r.Native) == 0
	if f.Info.AccountNeeded && noAccount && len(f.Info.Accounts) != 1 {
		return rejection(Account, spec, strings.Join(f.Info.Accounts, ", "))
	}

	q, ok := f.queue(r.Queue)
	n := f.Largest[q.Name]
	if !ok {
		q = f.combinedLimits()
		n = f.largestOfAll()
	}
	if slices.ContainsFunc(r.Native, queueFlag.MatchString) {
		return nil // the limits of that queue may differ
	}
	if strings.Contains(r.Queue, "@") {
		n = Node{} // the queue is at another server
	}

	if q.MaxWalltime > 0 && r.Walltime > q.MaxWalltime {
		return rejection(Walltime, spec, fmt.Sprintf("%s in %s", Span(q.MaxWalltime), q.Name))
	}
	if q.Nodes > 0 && r.Nodes > q.Nodes {
		return rejection(Nodes, spec, fmt.Sprintf("%s has %d nodes", q.Name, q.Nodes))
	}

	where := cmp.Or(q.Name, anyQueue)
	knowsSizes := n != Node{} && len(q.Sizes) > 0
	switch {
	case n.Cores > 0 && r.Cores > n.Cores:
		return rejection(Cores, spec, fmt.Sprintf("the largest node in %s has %d", where, n.Cores))
	case n.Memory > 0 && r.Memory > n.Memory:
		return rejection(Memory, spec, fmt.Sprintf("the largest node in %s has %d MiB", where, n.Memory>>20))
	case n.GPUs > 0 && r.GPUs > n.GPUs:
		return rejection(GPUs, spec, fmt.Sprintf("the largest node in %s has %d", where, n.GPUs))
	case knowsSizes && len(q.SizesFor(r)) == 0:
		return rejection(Size, spec, "in "+where)
	}

	if names := f.Features[q.Name]; f.Features != nil && identifier.MatchString(r.Constraint) {
		for _, name := range names {
			if name == r.Constraint {
				return nil
			}
		}
		return rejection(Constraint, spec, "the node features in "+q.Name+" are: "+strings.Join(names, " "))
	}

	return nil
}

// lacksQueue reports whether name is that of a single queue at this server, and the description does not list it.
func (f *Facts) lacksQueue(name string) bool {
	_, isListed := f.queue(name)
	return name != "" && !strings.ContainsAny(name, ",@*") && !isListed
}

// withQueues adds the names of the known queues to the rejection of a queue that is not among them.
func (f *Facts) withQueues(err error, spec gat.JobSpec) error {
	isDescribed := f != nil && len(f.Info.Queues) > 0
	if gat.KeyOf(err) != "queue" || !isDescribed || !f.lacksQueue(spec.Resources.Queue) {
		return err
	}

	var names []string
	for _, q := range f.Info.Queues {
		names = append(names, q.Name)
	}
	return rejection(Queue, spec, "the queues are "+strings.Join(names, ", "))
}

// queueFlag matches a native flag of qsub or sbatch that may select a queue.
var queueFlag = lazyregexp.New(`(^| )(-q|-p($|[^e]|e\w)|--partition)`)

// anyQueue stands for a queue's name in messages about a job that may go to several.
const anyQueue = "any queue"

// largestOfAll returns the most cores, memory and GPUs of the nodes in all queues.
func (f *Facts) largestOfAll() (all Node) {
	for _, n := range f.Largest {
		all = Node{Cores: max(all.Cores, n.Cores), Memory: max(all.Memory, n.Memory), GPUs: max(all.GPUs, n.GPUs)}
	}
	return all
}

// combinedLimits returns the combined limits of all queues, for jobs that may go to any queue.
func (f *Facts) combinedLimits() gat.QueueState {
	all := gat.QueueState{Name: anyQueue}
	for _, q := range f.Info.Queues {
		if q.MaxWalltime == 0 || q.Nodes == 0 {
			return gat.QueueState{}
		}
		all.MaxWalltime = max(all.MaxWalltime, q.MaxWalltime)
		all.Nodes = all.Nodes + q.Nodes
	}
	return all
}

// Cancel cancels jobs, up to idsAtOnce with each command.
func (l *login) Cancel(ctx context.Context, ids ...gat.JobID) error {
	if err := l.usable(ctx, gat.OpCancel); err != nil {
		return err
	}

	var valid []gat.JobID
	for _, id := range ids {
		if l.d.ID(id) {
			valid = append(valid, id)
		}
	}

	l.mu.Lock()
	for _, id := range valid {
		l.memo(id).cancelled = true
	}
	l.mu.Unlock()

	var errs []error
	for len(valid) > 0 {
		part := valid[:min(len(valid), idsAtOnce)]
		valid = valid[len(part):]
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
	a, err := l.sh(ctx, cLocale+runOnce, "", l.d.Cancel(ids)...)
	if err != nil {
		return err
	}
	if a.status == 0 {
		return nil
	}
	// Jobs that no longer exist are not an error, whatever the command's exit status.
	var rest strings.Builder
	for line := range strings.Lines(a.stderr + "\n" + a.stdout) {
		if strings.TrimSpace(line) != "" && (l.d.Gone == nil || !l.d.Gone.MatchString(line)) {
			rest.WriteString(line)
		}
	}
	if rest.Len() == 0 && a.stderr+a.stdout != "" {
		return nil
	}
	return l.d.fault(gat.OpCancel, gat.JobSpec{}, "", rest.String(), a.status)
}
