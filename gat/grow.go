package gat

import "context"

// Grower is the ability to generate scripts that submit, list and cancel jobs. Another program on the
// scheduler's host uses them to submit more jobs while this program is disconnected.
type Grower interface {
	// Grow returns the scripts for submitting jobs like spec, as an array if that is their shape. It ignores spec.Count
	// and submits nothing. The argument script is the absolute path on the login host where the caller will store
	// SubmitScripts.Script.
	Grow(ctx context.Context, spec JobSpec, script string) (SubmitScripts, error)
}

// SubmitScripts is the result of [Grower]. Submit, Status and Cancel are scripts for /bin/sh to read from
// standard input, and contain no secrets. Script may contain secrets.
type SubmitScripts struct {
	Script []byte // the job script; must be stored with mode 0600

	Submit string // submits the number of jobs in its argument, and prints one JobID per line
	Status string // prints "JobID queued", "limited", "held", "running" or "done" for known jobs, including those in its arguments
	Cancel string // cancels the jobs in its arguments; finished jobs are ignored
}

// Grow returns scripts that submit, list and cancel jobs, using the first URL that supports it. If the
// site has no scheduler, or one without such scripts, the error matches [ErrCannot]. See [Grower].
func (s *Site) Grow(ctx context.Context, spec JobSpec, script string) (SubmitScripts, error) {
	var g SubmitScripts
	err := s.each(ctx, OpRender, s.routes, func(ctx context.Context, r *route, l Login) error {
		a, err := ability[Grower](l, "generate submit scripts")
		if err != nil {
			return err
		}
		if err := SupportOf(r.backend).Check(spec.Resources); err != nil {
			return err
		}

		o := s.observe(r, OpRender, script)
		g, err = a.Grow(ctx, spec, script)
		return o.end(err)
	})
	return g, err
}
