package runner

import (
	"cmp"
	"fmt"
	"path"
	"path/filepath"
	"strings"

	"github.com/zorilla-grid/zorilla/gat/hint"
	"github.com/zorilla-grid/zorilla/launcher/provision/cloud"
	"github.com/zorilla-grid/zorilla/launcher/provision/host"
	"github.com/zorilla-grid/zorilla/launcher/results/checkpoints"
	"github.com/zorilla-grid/zorilla/launcher/session"
	"github.com/zorilla-grid/zorilla/launcher/workload"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core/job"
	"github.com/zorilla-grid/zorilla/pilot/executor/runtimes"
	"github.com/zorilla-grid/zorilla/staging"
)

// inputs returns the local files for every worker's working directory: the project, or else the
// application under its base name, plus the inputs that the user named and standard input.
func (j *jobRun) inputs() []staging.Input {
	var list []staging.Input
	switch {
	case j.job.Project != nil:
		list = j.job.Project.Inputs()
	case j.app.Kind != runtimes.Command:
		list = append(list, staging.Input{Src: j.job.App, Dst: filepath.Base(j.job.App)})
	}
	for _, in := range j.job.Inputs {
		if !in.IsRemote() {
			list = append(list, staging.Input{Src: in.Src, Dst: filepath.ToSlash(in.Dst)})
		}
	}
	if j.job.Stdin != "" {
		list = append(list, staging.Input{Src: j.job.Stdin, Dst: stdinName})
	}
	return list
}

// largeArguments returns the arguments and the environment if they are too large for a message. They
// are then sent with the input files.
func largeArguments(job *workload.Job) (w wire.Arguments, err error) {
	all := wire.Arguments{Args: job.Args, Env: job.Env}
	for i, list := range [][]string{all.Args, all.Env} {
		for _, text := range list {
			if len(text) > wire.MaxExecString {
				what := "an argument"
				if i == 1 {
					name, _, _ := strings.Cut(text, "=")
					what = "the variable " + name
				}
				return w, hint.Errorf(fmt.Errorf("%s has %d bytes, but the system limit is %d", what, len(text), wire.MaxExecString),
					"put the text in a file, and add --input FILE")
			}
		}
	}
	switch size := all.Size(); {
	case size > wire.MaxExecTotal:
		return w, hint.Errorf(fmt.Errorf("the arguments and the environment have %d bytes, but the system limit is %d", size, wire.MaxExecTotal),
			"put the text in a file, and add --input FILE")
	case size > wire.MaxProgram/2 || len(all.Args) > wire.MaxArgs/2 || len(all.Env) > wire.MaxArgs/2:
		return all, nil
	}
	return w, nil
}

// programs returns the commands that must be on the PATH at the workers' sites. It omits a command that
// the job's packages may provide.
func (j *jobRun) programs() (list []string) {
	if j.app.Kind == runtimes.Command && !j.job.PackagesMayProvide(j.app.Path) {
		list = append(list, j.app.Path)
	}
	return list
}

// remotePaths returns the paths in the command that do not exist on this machine, if there are several
// hosts to choose from.
func (j *jobRun) remotePaths() []string {
	if j.job.Project == nil {
		return nil
	}
	return host.SurveyedPaths(j.job.Project.Args.SitePaths(), j.cfg.Sites)
}

// readOnlyInputs returns the destination paths of the read-only inputs from this machine. The workers on a
// host share one copy of them.
func (j *jobRun) readOnlyInputs() (list []string) {
	for _, in := range j.job.Inputs {
		if in.ReadOnly && in.Site == "" {
			list = append(list, path.Clean(filepath.ToSlash(cmp.Or(in.Dst, filepath.Base(in.Src)))))
		}
	}
	return list
}

// argumentsName is the name of the input file that holds large arguments and environment variables (see
// [largeArguments]). The pilot removes it before the program starts.
const argumentsName = ".zorilla-words"

// stdinName is the name of the standard input's file in a worker's directory.
const stdinName = ".zorilla-stdin"

// spec returns the specification of the job for the node that schedules its workers.
func (j *jobRun) spec(set *staging.Set) job.Spec {
	want := &j.job
	p := wire.Program{
		Argv:          append([]string{filepath.Base(want.App)}, want.Args...),
		WorkerOptions: want.WorkerOptions,
		Runtime:       j.app.Kind.String(),
		Java:          uint32(j.app.Java),
		Packages:      want.Packages.Wire(),
		SearchPaths:   want.SearchPaths,
		Software:      want.Software,
		Untrusted:     want.UntrustedDir,
		Root:          set.Root(),
		Times:         set.Name().Times,
		Size:          set.Size(),
		Holders:       []wire.NodeID{j.session.NodeID()},
		Swarm:         session.SwarmFrom(j.session.Requests(), want.Workers, j.mayGetGuests(j.session.Requests())),
		Umask:         uint16(want.Umask),
		ShellLine:     want.ShellLine,
		Implied:       uint32(want.Implied),
		ImageDir:      want.ImageDir,
		Locale:        want.Locale,
		Cores:         uint32(want.Cores),

		Channel: want.Channel != "",
	}
	if j.app.Kind == runtimes.Command {
		p.Argv[0] = want.App
	}
	p.Network = network(want, j.cfg.Sites)
	// Look for a checkpoint of every task, because hubs may hold checkpoints that this machine lacks.
	if j.sweep != nil && want.Resume && len(want.Checkpoint) > 0 {
		p.ResumeBelow = uint32(want.Sweep.Count())
	} else if j.sweep != nil && want.EarlierRun != "" {
		p.ResumeBelow = checkpoints.ResumeBelow(j.out.Root, want.Sweep.Index)
	}
	if j.largeArgs.Size() > 0 {
		p.Argv, p.Env, p.ArgumentsFile = p.Argv[:1], nil, argumentsName
	}
	if want.Project != nil {
		p.Dir = want.Project.Dir
		if want.Project.App != "" {
			p.Argv[0] = want.Project.App
		}
	}
	if want.Script != nil {
		p.Script = &want.Script.Script
	}
	p.ReversePorts, p.Once = j.gateway.reversePorts(j.session.NodeID()), want.Once
	p.ReadOnly, p.SiteInputs = j.readOnlyInputs(), j.exports.Inputs()
	if want.Stdin != "" {
		p.Stdin = stdinName
	}
	leases := j.cfg.leases()
	shortest, _ := leases.Range(j.cfg.Sites)
	return job.Spec{
		ID:        j.jobID,
		Want:      want.Workers,
		Min:       want.Min,
		Needs:     j.needs(),
		Program:   p,
		OnFailure: want.OnFailure,
		Retries:   want.Retries,
		Lease:     leases.Agent,
		Alone:     leases.Worker,
		Shortest:  shortest,
		GangWait:  want.GangWait,
	}
}

func (j *jobRun) needs() wire.Requirements {
	needs := j.job.Needs().PerWorker()
	needs.Sites = j.job.Sites
	needs.Guests = j.job.Guests
	needs.Platforms = platformsOf(j.app)
	needs.Runtime = j.app.Kind.String()
	needs.Walltime = max(0, j.job.Walltime-session.WalltimeMargin)
	if j.job.Min > 1 {
		needs.Gang = uint32(j.job.Min)
	}
	return needs
}

// account returns the budget for the cloud instances that may be rented for the job.
func (j *jobRun) account() *cloud.Account {
	needs := j.job.Needs()
	needs.Platforms = platformsOf(j.app)
	return &cloud.Account{Cap: j.cfg.MaxCost, Job: needs, Trial: j.cfg.Trial}
}

// platformsOf returns the platforms that an application runs on. Nil means all platforms.
func platformsOf(a runtimes.App) []string {
	if a.OS == "" {
		return nil
	}
	var list []string
	for machine := range strings.SplitSeq(a.Machine, ",") {
		list = append(list, a.OS+"/"+machine)
	}
	return list
}
