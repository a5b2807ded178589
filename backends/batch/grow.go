package batch

import (
	"context"
	"fmt"
	"path"

	"github.com/zorilla-grid/zorilla/gat"
)

// A Growing holds a [Dialect]'s shell code for the scripts with which a hub on the login host submits,
// lists and cancels batch jobs by itself. The output of the code is machine-readable.
type Growing struct {
	ID     string // filter that extracts the job ID from the submit command's output
	Status string // prints a line per job of the user: ID, then its [Phase]
	Cancel string // cancels the jobs "$@"; fails unless each has ended or is ending
}

// CancelScript returns shell code for [Growing].Cancel. It runs command, and ignores a failure if each line of
// the output matches gone, whatever its case. That pattern must be valid for grep -E and for [Dialect].Gone.
func CancelScript(command, gone string) string {
	return fmt.Sprintf(`gat_e=$({
%s
} </dev/null 2>&1) && exit
[ -n "$gat_e" ] || exit 1
printf '%%s\n' "$gat_e" | grep -v -i -E -e '^$' -e %s >&2
[ $? = 1 ]
`, command, Quote(gone))
}

// newlineVariable is shell code that sets the variable with which [Quote] writes a line break.
const newlineVariable = "gat_nl='\n'\n"

// submitLoop is the format of shell code that submits "$1" jobs. Its operands are the submit command line, the
// script's path and the ID filter.
const submitLoop = `gat_n=$1
while [ "$gat_n" -gt 0 ]; do
	gat_n=$((gat_n - 1))
	gat_o=$(%s <%s) || exit
	printf '%%s\n' "$gat_o" | %s
done
`

// Grow returns the scripts with which a hub on the login host can submit, list and cancel single batch
// jobs.
func (l *login) Grow(ctx context.Context, spec gat.JobSpec, script string) (gat.SubmitScripts, error) {
	const op = "render submissions"
	d := l.d
	if spec.Resources.Shape == gat.Multi {
		return gat.SubmitScripts{}, &gat.Error{Class: gat.Permanent, Op: op, Err: fmt.Errorf("a hub cannot submit multi-node jobs: %w", gat.ErrCannot)}
	}
	if d.Growing == nil {
		return gat.SubmitScripts{}, &gat.Error{Class: gat.Permanent, Op: op, Err: fmt.Errorf("a hub cannot submit %s jobs: %w", d.Title, gat.ErrCannot)}
	}
	if !path.IsAbs(script) {
		return gat.SubmitScripts{}, invalid(op, fmt.Errorf("script %q is not an absolute path", script))
	}

	spec.Count = 1
	if err := d.valid(spec); err != nil {
		return gat.SubmitScripts{}, err
	}

	facts, err := l.checkLimits(ctx, spec)
	if err != nil {
		return gat.SubmitScripts{}, err
	}

	j := d.job(spec, 1, facts)
	argv, err := d.Submit(j)
	if err != nil {
		return gat.SubmitScripts{}, invalid(op, err)
	}

	body, err := l.script(j)
	if err != nil {
		return gat.SubmitScripts{}, err
	}

	begin := l.tools() + cLocale
	return gat.SubmitScripts{
		Script: []byte(body),
		Submit: l.tools() + newlineVariable + fmt.Sprintf(submitLoop, quoteAll(argv), Quote(script), d.Growing.ID),
		Status: begin + d.Growing.Status,
		Cancel: begin + d.Growing.Cancel,
	}, nil
}

var _ gat.Grower = (*login)(nil)
