package workload

import (
	"path"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/zorilla-grid/zorilla/launcher/workload/literals"
	"github.com/zorilla-grid/zorilla/launcher/workload/project"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

// maxTracedTasks is the size of the largest sweep whose values select the files that its program reads.
const maxTracedTasks = 20_000

// describeArguments tells the search of a program which variables and values the job gives to it.
func (r *resolver) describeArguments(program *literals.Program) {
	j := r.job
	program.Env = j.Env
	if j.Sweep == nil {
		return
	}

	count := j.Sweep.Count()
	if count > maxTracedTasks || j.SiteValues.ListAtSite { // a site's values must not select files
		count = 0
	}
	for i := range count {
		program.TaskNumbers = append(program.TaskNumbers, strconv.Itoa(j.Sweep.Number(i)))
	}

	program.TaskValues = func(word string) (values []string) {
		if !j.Sweep.HasPlaceholder(word) {
			return []string{word}
		}
		c := j.Sweep.Command([]string{word})
		for i := range count {
			values = append(values, c.Args(i)[0])
		}
		slices.Sort(values)
		return slices.Compact(values)
	}

	if j.Sweep.Count() > 0 && len(j.Sweep.Command(r.spec.Command).Args(0)) > len(r.spec.Command) {
		program.MoreWords = []string{"{}"}
	}
}

// inputPlaces returns the paths, relative to the start directory, of the inputs that are not at their own path in the project.
func (r *resolver) inputPlaces(p *project.Project) (places []string) {
	for _, in := range r.job.Inputs {
		switch {
		case strings.HasSuffix(in.Dst, "/"):
			places = append(places, path.Join(in.Dst, filepath.Base(in.Src)))
		case in.Dst != "":
			places = append(places, in.Dst)
		case in.IsRemote() || !disk.IsInside(p.Root, r.physical(in.Src)):
			places = append(places, filepath.Base(in.Src))
		}
	}
	return places
}

// mayAddInputs reports whether files and pipes may be sent because the program's source code reads them. That is
// forbidden if the code is untrusted, if the command comes from a foreign record or a site, or if guests may run the job.
func (r *resolver) mayAddInputs() bool {
	hasCommandsOfSite := r.job.SiteValues.ListAtSite && r.command.Lines != nil
	return !involvesStrangers(r.job, &r.spec) && !hasCommandsOfSite
}

// involvesStrangers reports whether the job's code is untrusted, its command is from a foreign record, or guests may run it.
func involvesStrangers(j *Job, spec *FullSpec) bool {
	return j.Untrusted || spec.Foreign || spec.WantsGuests()
}
