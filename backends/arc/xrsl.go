package arc

import (
	"fmt"
	"net/url"
	"strconv"
	"strings"

	"github.com/zorilla-grid/zorilla/backends/batch"
	"github.com/zorilla-grid/zorilla/backends/batch/slurm"
	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/gat/x/lazyregexp"
)

const scriptName = "job.sh"

// fixedAttributes are the same for every job. An input file without a source makes the CE wait for its
// upload.
//
// The attribute "lifetime" is not set. The CE stores its lowest byte as a character instead of the number.
// It then uses the site's default, or a few seconds if that character is a digit.
const fixedAttributes = `&(executable="/bin/sh")(arguments="` + scriptName + `")(inputfiles=("` + scriptName + `" ""))`

var attributeName = lazyregexp.New(`^[A-Za-z]\w*$`)

// describe returns the description of one job in xRSL. It omits the job's command, files and input, which
// are in the script.
func describe(spec gat.JobSpec) (string, error) {
	want := spec.Resources
	text := fixedAttributes
	add := func(name, value string) {
		text += fmt.Sprintf(`(%s="%s")`, name, strings.ReplaceAll(value, `"`, `""`))
	}

	if spec.Name != "" {
		add("jobname", spec.Name)
	}
	if want.Queue != "" {
		add("queue", want.Queue)
	}

	cores := max(1, want.Cores)
	if cores > 1 {
		add("count", strconv.Itoa(cores))
		add("countpernode", strconv.Itoa(cores))
	}
	if want.Memory > 0 {
		unit := int64(cores) << 20 // ARC expects MiB for each core
		add("memory", strconv.FormatInt((want.Memory+unit-1)/unit, 10))
	}
	if want.Disk > 0 {
		add("disk", strconv.FormatInt((want.Disk+1<<20-1)>>20, 10))
	}

	if want.Walltime > 0 {
		// The unit is explicit, because the default is minutes for ARC's client but seconds for the CE.
		add("walltime", fmt.Sprintf("%d seconds", batch.Seconds(want.Walltime)))
	}
	if want.Exclusive {
		add("exclusiveexecution", "yes")
	}

	own := text
	for _, attribute := range want.Native {
		name, value, ok := strings.Cut(attribute, "=")
		if !ok || !attributeName.MatchString(name) {
			return "", fmt.Errorf("the native option %q is not an xRSL attribute of the form NAME=VALUE", attribute)
		}

		// xRSL ignores case and underscores in names.
		name = strings.ToLower(strings.ReplaceAll(name, "_", ""))
		if strings.Contains(own, "("+name+"=") {
			return "", fmt.Errorf("the native option %q sets an xRSL attribute that is already set", attribute)
		}
		add(name, value)
	}

	return text, nil
}

// dialect returns the dialect for the script of a job. If Slurm starts the script, it reports the granted
// resources. With other schedulers the script assumes the requested ones.
func dialect(id gat.JobID) *batch.Dialect {
	return &batch.Dialect{
		Variables: batch.SlurmVariables.With(batch.SGEVariables).With(batch.PBSVariables),
		Env: func(*batch.Job) string {
			return "if [ -n \"$SLURM_JOB_ID\" ]; then\n" + slurm.Dialect().Env(&batch.Job{}) + "fi\nexport GAT_JOB=" + string(id) + "\n"
		},
	}
}

// Render implements [gat.Renderer].
func (*Backend) Render(u *url.URL, spec gat.JobSpec) (gat.Rendering, error) {
	base, err := apiURL(u)
	if err != nil {
		return gat.Rendering{}, err
	}
	description, err := describe(spec)
	if err != nil {
		return gat.Rendering{}, err
	}
	return gat.Rendering{
		Script: dialect("JOB").ShortScript(spec),
		Submit: []string{"POST", base + "jobs?action=new", description},
		Status: []string{"POST", base + "jobs?action=status", "JOB"},
		Cancel: []string{"POST", base + "jobs?action=kill", "JOB"},
	}, nil
}
