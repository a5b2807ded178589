package batch

import (
	"context"
	"errors"
	"fmt"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/zorilla-grid/zorilla/gat"
)

// pollEvery is the minimum interval between two listings of a user's jobs, unless [gat.Target] sets
// another.
const pollEvery = 60 * time.Second

// New returns a backend that runs the scheduler commands of dialect d through shell. The shell is a
// backend, such as ssh, whose logins implement [gat.Runner]. The new backend's URLs are the shell's, with
// the dialect's name and a plus sign before the scheme, as in slurm+ssh.
func New(d *Dialect, shell gat.Backend) gat.Backend { return backend{d, shell, new(compressor)} }

// Over returns a backend for the same scheduler as b that runs the scheduler's commands through the
// backend shell. It returns false if b was not created by [New].
func Over(b, shell gat.Backend) (gat.Backend, bool) {
	queue, ok := b.(backend)
	if !ok {
		return nil, false
	}
	return New(queue.d, shell), true
}

type backend struct {
	d     *Dialect
	shell gat.Backend
	files *compressor
}

func (b backend) Schemes() []string {
	var all []string
	for _, s := range b.shell.Schemes() {
		all = append(all, b.d.Name+"+"+s)
	}
	return all
}

// shellURL returns the URL for the underlying backend: u without the scheduler's prefix, such as "slurm+", and
// without its option.
func (b backend) shellURL(u *url.URL) *url.URL {
	v := gat.WithCluster(u, "")
	v.Scheme = strings.TrimPrefix(u.Scheme, b.d.Name+"+")
	return v
}

func (b backend) Check(u *url.URL) error {
	if u.Query().Has(gat.ClusterOption) && b.d.ClusterVariable == "" {
		return fmt.Errorf("the option %s does not apply to %s", gat.ClusterOption, b.d.Title)
	}
	return b.shell.Check(b.shellURL(u))
}

// Kind reports the name of the scheduler, whether its commands run on this machine, and whether other
// users may see its job scripts.
func (b backend) Kind() gat.Kind {
	return gat.Kind{
		Here:          gat.KindOf(b.shell).Here,
		Queue:         b.d.Name,
		PublicScripts: !b.d.PrivateScript,
		ReadableSpool: b.d.ReadableSpool,
		TimeRanges:    b.d.TimeRanges,
	}
}

// Support returns the resources that the dialect accepts.
func (b backend) Support() gat.Support { return b.d.support() }

// support completes d.Support with the parts that follow from the dialect's other fields.
func (d *Dialect) support() gat.Support {
	s := d.Support
	s.Title = d.Title
	s.Fields = slices.Clone(s.Fields)
	s.Ignored = slices.Clone(s.Ignored)

	if d.Spread != nil || d.RunsOnEachNode {
		s.Fields = append(s.Fields, gat.FieldNodes)
	}
	if d.Inside != nil {
		s.Fields = append(s.Fields, gat.FieldInside)
	}
	if d.TimeRanges {
		s.Fields = append(s.Fields, gat.FieldMinWalltime)
	} else {
		s.Ignored = append(s.Ignored, gat.FieldMinWalltime)
	}
	return s
}

// Open logs in to the scheduler's login host. It does not contact the scheduler, so that the host can be
// used while its scheduler is down.
func (b backend) Open(ctx context.Context, t gat.Target) (gat.Login, error) {
	below := t
	below.URL = b.shellURL(t.URL)
	head, err := b.shell.Open(ctx, below)
	if err != nil {
		return nil, err
	}
	l, err := b.Over(t, head)
	if err != nil {
		head.Close()
	}
	return l, err
}

// Detect returns shell code that succeeds on a host where the scheduler is configured.
func (b backend) Detect() string {
	if b.d.Present == "" {
		return ""
	}
	return b.d.tools() + cLocale + b.d.Present
}

// Over returns a login to the scheduler that uses head, an existing login to its host.
func (b backend) Over(t gat.Target, head gat.Login) (gat.Login, error) {
	shown := *t.URL
	if shown.User != nil {
		shown.User = url.User(shown.User.Username())
	}
	if _, ok := head.(gat.Runner); !ok {
		return nil, &gat.Error{Class: gat.Permanent, Op: gat.OpLogIn, Err: fmt.Errorf("%s needs a login that can run commands: %w", b.d.Title, gat.ErrCannot)}
	}
	l := &login{Login: head, d: b.d, key: shown.String(), polls: t.Polls, minInterval: pollEvery, observe: t.Observe, files: b.files}
	l.cluster = t.URL.Query().Get(gat.ClusterOption)
	if t.PollEvery > 0 {
		// Cached listings expire a little before the interval ends, so that each poll gets a new one.
		l.minInterval = t.PollEvery * 4 / 5
		l.configuredInterval = t.PollEvery
	}
	if l.polls == nil {
		l.polls = &memoryPolls{}
	}
	return l, nil
}

// Render returns the commands and the script that Submit would run.
func (b backend) Render(u *url.URL, spec gat.JobSpec) (gat.Rendering, error) {
	var r gat.Rendering
	if err := b.Check(u); err != nil {
		return r, err
	}
	if err := b.d.valid(spec); err != nil {
		return r, err
	}

	n := max(spec.Count, 1)
	if b.d.MaxTasks == 0 || spec.Resources.Shape != gat.Array {
		n = 1
	}
	j := b.d.job(spec, min(n, max(b.d.MaxTasks, 1)), nil)
	var err error
	if r.Submit, err = b.d.Submit(j); err != nil {
		return r, invalid(gat.OpSubmit, err)
	}

	r.Script = b.d.script(j, shorten)
	r.Status = shellCommand(b.d.Status(nil))
	r.Cancel = b.d.Cancel([]gat.JobID{"ID"})
	return r, nil
}

// shellCommand returns the command line that runs text with /bin/sh.
func shellCommand(text string) []string { return []string{"/bin/sh", "-c", strings.TrimSpace(text)} }

func invalid(op gat.Op, err error) error {
	if e, ok := errors.AsType[*gat.Error](err); ok {
		return e
	}
	return &gat.Error{Class: gat.Invalid, Op: op, Err: err}
}

// valid returns an error if spec is malformed, or requests a feature that this kind of scheduler supports
// at no site.
func (d *Dialect) valid(spec gat.JobSpec) error {
	if err := spec.Validate(); err != nil {
		return invalid(gat.OpSubmit, err)
	}
	if !d.PrivateScript && len(spec.Stdin)+len(spec.Files) > 0 {
		return &gat.Error{Class: gat.Invalid, Op: gat.OpSubmit, Err: fmt.Errorf("the job script would contain a secret, and %s may show it to other users", d.Title),
			Hint: "name a directory that this host and the nodes share", Key: "shared"}
	}

	// A caller may use the login without a gat.Site, and a dialect without Spread cannot render a multi-node job.
	if err := d.support().Check(spec.Resources); err != nil {
		return err
	}

	if _, err := Native(spec.Resources.Native); err != nil {
		return &gat.Error{Class: gat.Invalid, Op: gat.OpSubmit, Err: err, Key: "native"}
	}
	if d.Refuse != nil {
		if err := d.Refuse(spec); err != nil {
			return invalid(gat.OpSubmit, err)
		}
	}
	return nil
}

// job returns the description of one submission of n jobs.
func (d *Dialect) job(spec gat.JobSpec, n int, facts *Facts) *Job {
	name := spec.Name
	if name == "" {
		name = "job"
	}
	if d.JobName != nil {
		name = d.JobName(name)
	}
	if spec.Resources.Nodes == 0 {
		spec.Resources.Nodes = 1
	}
	if !d.TimeRanges || spec.Resources.MinWalltime >= spec.Resources.Walltime {
		spec.Resources.MinWalltime = 0
	}
	return &Job{Spec: spec, Name: name, Count: n, Facts: facts}
}

var (
	_ gat.Backend   = backend{}
	_ gat.Kinded    = backend{}
	_ gat.Supporter = backend{}
	_ gat.Renderer  = backend{}
	_ gat.Detector  = backend{}
)
