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

	// ArrayFlag holds the submit command's arguments for an array of tasks 1 to "$gat_k". If it is empty, the hub
	// submits each job separately.
	ArrayFlag string

	// ArrayID is a filter that turns the submit command's output for an array into the ID of a task, with @ in place of
	// the task's number.
	ArrayID string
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

// submitArrays is the format of shell code that submits "$1" jobs in as few arrays as possible, and leaves "$1" at the
// number of remaining jobs, which is 0 or 1. Its operands are the maximum array size, the submit command line, the
// script's path and the ID filter. If a site's wrapper prints several IDs, the last is the array's.
const submitArrays = `while [ "$1" -gt 1 ]; do
	gat_k=$(($1 < %[1]d ? $1 : %[1]d))
	gat_o=$(%[2]s <%[3]s) || exit
	printf '%%s\n' "$gat_o" | %[4]s | tail -n 1 | awk -F@ -v n="$gat_k" '{ for (i = 1; i <= n; i++) print $1 i $2 }'
	set -- $(($1 - gat_k))
done
`

// Grow returns the scripts with which a hub on the login host can submit, list and cancel batch jobs. Several jobs
// of the shape [gat.Array] are submitted as one array, if the dialect supports that.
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
	j.MayBeArray = spec.Resources.Shape == gat.Array && d.Growing.ArrayFlag != "" && d.maxTasks(facts) > 1
	argv, err := d.Submit(j)
	if err != nil {
		return gat.SubmitScripts{}, invalid(op, err)
	}

	body, err := l.script(j)
	if err != nil {
		return gat.SubmitScripts{}, err
	}

	submit := fmt.Sprintf(submitLoop, quoteAll(argv), Quote(script), d.Growing.ID)
	if j.MayBeArray {
		command := Quote(argv[0]) + " " + d.Growing.ArrayFlag + " " + quoteAll(argv[1:])
		submit = fmt.Sprintf(submitArrays, d.maxTasks(facts), command, Quote(script), d.Growing.ArrayID) + submit
	}

	begin := l.tools() + cLocale
	return gat.SubmitScripts{
		Script: []byte(body),
		Submit: l.tools() + newlineVariable + submit,
		Status: begin + d.Growing.Status,
		Cancel: begin + d.Growing.Cancel,
	}, nil
}

var _ gat.Grower = (*login)(nil)
