package gram

import (
	"fmt"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/zorilla-grid/zorilla/backends/batch"
	"github.com/zorilla-grid/zorilla/backends/batch/sge"
	"github.com/zorilla-grid/zorilla/backends/batch/slurm"
	"github.com/zorilla-grid/zorilla/gat"
)

// commitTimeout is how long a site waits for the client to confirm (commit) a submitted job, and how long
// it remembers a job that has ended. It is longer than the time between two polls.
const commitTimeout = 150 * time.Second

// One-line shell commands.
const (
	// unpack runs the script in a new shell, so that no process has the script in its environment.
	unpack = `gat_s=$(printf %b "$GAT_SCRIPT"); unset GAT_SCRIPT; eval "$(printf 'exec /bin/sh <<E\n$gat_s\nE')"`

	// onlyFirst makes all copies of a command exit except the first. It relies on Grid Engine giving each
	// job its own TMPDIR.
	onlyFirst = `mkdir "$TMPDIR/gat-first" || exit 0; `
)

// rsl is a job in the Resource Specification Language.
type rsl []relation

type relation struct{ name, value string } // the value is quoted

func (r *rsl) add(name string, values ...string) {
	*r = append(*r, relation{name, quote(values...)})
}

// has reports whether an attribute is set. RSL ignores case and underscores in names.
func (r rsl) has(name string) bool {
	return slices.ContainsFunc(r, func(x relation) bool {
		return strings.EqualFold(strings.ReplaceAll(x.name, "_", ""), strings.ReplaceAll(name, "_", ""))
	})
}

func (r rsl) String() string {
	var b strings.Builder
	b.WriteString("&")
	for _, x := range r {
		fmt.Fprintf(&b, "(%s=%s)", x.name, x.value)
	}
	return b.String()
}

// quote returns values as RSL literals, in which no substitution takes place.
func quote(values ...string) string {
	quoted := make([]string, len(values))
	for i, v := range values {
		quoted[i] = `"` + strings.ReplaceAll(v, `"`, `""`) + `"`
	}
	return strings.Join(quoted, " ")
}

// describe returns the RSL for one job that runs a script.
func (s service) describe(want gat.Resources, script string) (rsl, error) {
	cores := int64(max(1, want.Cores))
	memory := want.Memory
	command := unpack
	jobType := "single"
	env := "(" + quote("GAT_SCRIPT", oneLine(script)) + ")"
	if s.pe != "" && cores > 1 {
		// Use the job type "multiple", because Grid Engine's job manager would turn a "single" job with a
		// count into an array. Memory is requested per slot.
		command = onlyFirst + unpack
		jobType = "multiple"
		memory = memory / cores
		env += "(" + quote("SGE_PE", s.pe) + ")"
	}

	var r rsl
	number := func(name string, n, unit int64) {
		if n > 0 {
			r.add(name, strconv.FormatInt((n+unit-1)/unit, 10))
		}
	}

	r.add("executable", "/bin/sh")
	r.add("arguments", "-c", command)
	r = append(r, relation{"environment", env})
	r.add("job_type", jobType)
	r.add("host_count", "1")
	number("count", cores, 1)
	number("max_memory", memory, 1<<20)
	number("max_wall_time", int64(want.Walltime), int64(time.Minute))

	if want.Queue != "" {
		r.add("queue", want.Queue)
	}
	if want.Account != "" {
		r.add("project", want.Account)
	}
	r.add("save_state", "yes")
	number("two_phase", int64(commitTimeout), int64(time.Second))

	for _, attribute := range want.Native {
		name, value, ok := strings.Cut(attribute, "=")
		if !ok || !plainName.MatchString(name) {
			return nil, fmt.Errorf("the native option %q is not an RSL attribute of the form NAME=VALUE", attribute)
		}
		if r.has(name) {
			return nil, fmt.Errorf("the native option %q sets an RSL attribute that is already set", attribute)
		}
		r.add(name, value)
	}

	return r, nil
}

// oneLine encodes text as one line for printf %b. Job managers copy the text into their own scripts, where
// a scheduler could otherwise mistake part of it for a directive.
func oneLine(text string) string {
	var b strings.Builder
	for _, c := range []byte(text) {
		printable := c >= ' ' && c <= '~'
		switch {
		case c == '\n':
			b.WriteString(`\n`)
		case c == '\t':
			b.WriteString(`\t`)
		case !printable || c == '\\' || c == '#':
			fmt.Fprintf(&b, `\0%03o`, c)
		default:
			b.WriteByte(c)
		}
	}
	return b.String()
}

// dialect returns a dialect whose scripts detect on the node which scheduler started them. They query the
// scheduler for the remaining time, because Slurm's job manager does not pass on max_wall_time.
func dialect() *batch.Dialect {
	return &batch.Dialect{
		Variables: batch.SlurmVariables.With(batch.SGEVariables).With(batch.PBSVariables),
		Env: func(j *batch.Job) string {
			return "if [ -n \"$SLURM_JOB_ID\" ]; then\n" + slurm.Dialect().Env(&batch.Job{}) +
				"elif [ -n \"$SGE_TASK_ID\" ]; then\n" + sge.Dialect().Env(j) +
				"fi\nexport GAT_JOB=\"$GLOBUS_GRAM_JOB_CONTACT\"\n"
		},
	}
}

// Render implements [gat.Renderer].
func (*Backend) Render(u *url.URL, spec gat.JobSpec) (gat.Rendering, error) {
	s, err := parseURL(u)
	if err != nil {
		return gat.Rendering{}, err
	}
	r, err := s.describe(spec.Resources, "SCRIPT")
	if err != nil {
		return gat.Rendering{}, err
	}
	return gat.Rendering{
		Script: dialect().ShortScript(spec),
		Submit: []string{"POST", s.address() + "/" + s.name, r.String()},
		Status: []string{"POST", "JOB", queryStatus},
		Cancel: []string{"POST", "JOB", queryCancel},
	}, nil
}
