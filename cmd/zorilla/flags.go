package main

import (
	"fmt"
	"slices"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/zorilla-grid/zorilla/gat/iaas"
	"github.com/zorilla-grid/zorilla/launcher/sites"
	"github.com/zorilla-grid/zorilla/launcher/workload"
	"github.com/zorilla-grid/zorilla/pilot/core/job"
	"github.com/zorilla-grid/zorilla/pilot/host/policy"
)

// jobFlags are the flags that say what to run, and where. Each is bound to its field of r.
func jobFlags(r *workload.Request) boundFlags {
	s, m := &r.Spec, &r.Machines
	return boundFlags{
		bindList(&s.Array, &cli.StringSliceFlag{Name: "array", Usage: "run a task for each of `NUMBERS`, such as 1-1000 or 0-99:3,200%50; {} in COMMAND is its number"}),
		bindList(&s.Each, &cli.StringSliceFlag{Name: "each", Usage: "run a task for each file of 'GLOB', or line of @FILE or - : {} in COMMAND is `IT`, which comes last without"}),
		bindList(&s.Grid, &cli.StringSliceFlag{Name: "grid", Usage: "run a task for each value of `NAME=VALUES`, such as lr=1e-3,1e-4 or seed=1-10 or x=@FILE, with each of others; {NAME} in COMMAND is the value; a comma in brackets or quotes is a part of a value; may be repeated"}),
		bindIntOrNone(&s.Jobs, sweepLimit(s, "-j %d: want 1 or more tasks at once"), &cli.IntFlag{Name: "jobs", Aliases: []string{"j"}, Usage: "run at most `N` tasks at once", DefaultText: "as many as there is room for"}),
		bindInt(&s.MaxFails, sweepLimit(s, "--max-fails %d: want 1 or more"), &cli.IntFlag{Name: "max-fails", Usage: "start no more tasks once `N` have failed", DefaultText: "go on"}),
		bindName(&m.SitesFile, &cli.StringFlag{Name: "sites", Usage: "the sites are in `FILE`", DefaultText: "see below"}),
		bindList(&m.Sites, &cli.StringSliceFlag{Name: "site", Usage: "use only `SITE`: one of the file by its name, or a URL such as ssh://me@host; may be repeated"}),
		bindSettings(&m.Set, setFlag()),
		bindName(&m.Session, &cli.StringFlag{Name: "in", Usage: "use the session `NAME`, see zorilla up", DefaultText: "the one that is up"}),
		bindBool(&m.New, &cli.BoolFlag{Name: "new", Usage: "take machines of its own, though a session is up"}),
		bindInt(&s.Workers, workload.CheckWorkers, &cli.IntFlag{Name: "workers", Aliases: []string{"n"}, Value: 1, Usage: "start `N` workers"}),
		bindInt(&s.Min, minWorkers(s), &cli.IntFlag{Name: "min", Usage: "start as soon as `N` workers have a place", DefaultText: "all"}),
		bindBool(&s.Once, &cli.BoolFlag{Name: "once", Usage: "run COMMAND in worker 0 alone; mpirun in it starts a rank in each worker"}),
		bindPorts(&s.ReversePorts, &cli.StringSliceFlag{Name: "share", Usage: "workers reach `PORT[,PORT]` of this machine at their own localhost"}),
		bindName(&s.Project, &cli.StringFlag{Name: "dir", Usage: "bring `DIR` in place of the current directory, or none", DefaultText: "that of the project"}),
		bindInputs(s, &cli.StringSliceFlag{Name: "input", Usage: "bring `SRC[:DST]`, a file or directory, to each worker, or with SRC:DST:ro one copy for all of a host, to be read only; SRC may be SITE:/PATH or URL#sha256=DIGEST; may be repeated"}),
		bindList(&s.Outputs, &cli.StringSliceFlag{Name: "output", Usage: "bring files that match `GLOB` home, and no others; may be repeated"}),
		bindList(&s.Live, &cli.StringSliceFlag{Name: "live", Usage: "bring files that match `GLOB` home while they are written; may be repeated"}),
		bindList(&s.Checkpoint, &cli.StringSliceFlag{Name: "checkpoint", Usage: "keep files that match `GLOB` safe at another site and here, and start again with them; may be repeated"}),
		bindName(&s.Out, &cli.StringFlag{Name: "out", Usage: "output `DIR`, new or empty; with . files go where the program would have put them here", DefaultText: "./zorilla-runs/RUN, to which zorilla-last leads"}),
		bindOnEnd(&s.OnEnd, &cli.StringFlag{Name: onEndFlag, Usage: "run `COMMAND`, a line for the shell, on this machine when the run has ended"}),
		bindList(&s.Env, &cli.StringSliceFlag{Name: "env", Usage: "set `K=V` for the workers, or K to its value here; may be repeated"}),
		bindName(&s.Stdin, &cli.StringFlag{Name: "stdin", Usage: "give `FILE`, or with - what is piped in, to each worker as standard input"}),
		bindInt(&s.Cores, workload.CheckCores, &cli.IntFlag{Name: "cores", Usage: "`CORES` for each worker", DefaultText: "those of a slot"}),
		bindParsed(&s.Memory, parseSize, &cli.StringFlag{Name: "memory", Usage: "`SIZE` of memory for each worker, such as 4GB; one whose processes use more together is ended", DefaultText: "that of a slot, no limit"}),
		bindIntOrNone(&s.GPUs, workload.CheckGPUs, &cli.IntFlag{Name: "gpus", Usage: "`N` GPUs for each worker", DefaultText: "none"}),
		bindParsed(&s.Disk, parseSize, &cli.StringFlag{Name: "disk", Usage: "`SIZE` of scratch space for each worker"}),
		bindParsed(&s.Walltime, atLeast(time.Second), &cli.StringFlag{Name: "walltime", Usage: "end a worker that runs for longer than `TIME`, such as 1h30m or 01:30:00"}),
		notEmpty(bindParsed(&m.MaxCost, iaas.ParseMoney, &cli.StringFlag{Name: "max-cost", Usage: "spend up to `DOLLARS` at clouds, without being asked", DefaultText: "nothing unasked"})),
		bindParsed(&s.GangWait, atLeast(time.Second), &cli.StringFlag{Name: "gang-wait", Usage: "hold pilots at most `TIME` for a job that still lacks others", DefaultText: "10m"}),
		bindString(&s.Network, &cli.StringFlag{Name: "network", Usage: "host or job: `WHICH` network several workers have; in job they are worker-0, worker-1, ... across sites", DefaultText: "host at one site, else job"}),
		notEmpty(bindString(&s.OnFailure, &cli.StringFlag{Name: "on-failure", Value: string(job.Replace), Usage: "replace, ignore, or cancel: `WHAT` to do when a worker is lost with its machine"})),
		bindIntOrNone(&s.Retries, workload.CheckRetries, &cli.IntFlag{Name: "retries", Usage: "start a program that failed by itself up to `N` times again"}),
		bindBool(&s.Build, &cli.BoolFlag{Name: "build", Usage: "build packages that have no wheel, and run install scripts"}),
		bindName(&s.Packages, &cli.StringFlag{Name: "packages", Usage: "install what `FILE` names for the workers, none, or conda: the active environment", DefaultText: "what the directory has"}),
		bindString(&s.Runtime, &cli.StringFlag{Name: "runtime", Value: "auto", Usage: "auto, command, native or jvm: `HOW` to run COMMAND; command is a program that the sites have"}),
		bindList(&s.JVM, &cli.StringSliceFlag{Name: "jvm-opt", Usage: "`OPTION` for the java command; may be repeated"}),
		bindParsed(&m.UploadLimit, policy.ParseRate, &cli.StringFlag{Name: "upload-limit", Usage: "send files and packages from this machine at `RATE` at most, such as 5MB/s"}),
		bindParsed(&m.Lease, atLeast(sites.MinLease), &cli.StringFlag{Name: "lease", Usage: "workers elsewhere go on for `TIME` without this machine; what they leave waits for three days", DefaultText: "16h"}),
		bindName(&m.Pilot, &cli.StringFlag{Name: "pilot", Usage: "use `FILE` as the pilot binary", DefaultText: "$ZORILLA_PILOT, else found or built"}),
	}
}

// setFlag returns the definition of --set.
func setFlag() *cli.StringSliceFlag {
	return &cli.StringSliceFlag{Name: "set", Usage: "override a key of the sites file with `[SITE.]KEY=VALUE`, such as queue=long; may be repeated"}
}

// viewFlags are the flags that say how a run is displayed.
func viewFlags(r *workload.Request) boundFlags {
	v := &r.Spec.View
	return boundFlags{
		bindBool(&v.JSON, &cli.BoolFlag{Name: "json", Usage: "write events to standard output, one JSON object per line"}),
		bindBool(&v.Prefix, &cli.BoolFlag{Name: "prefix", Usage: "write [RANK] before the workers' lines even if nobody watches"}),
		bindBool(&v.Quiet, &cli.BoolFlag{Name: "quiet", Aliases: []string{"q"}, Usage: "tell about problems only"}),
		bindBool(&v.Verbose, &cli.BoolFlag{Name: "verbose", Aliases: []string{"v"}, Usage: "tell about every worker and pilot, and keep the log of a site that loses one"}),
	}
}

// machineFlags are the flags that say which machines a session for many jobs gets, and how many.
func machineFlags(r *workload.Request) boundFlags {
	m, size := &r.Machines, &r.Machines.Size
	ofJobs := jobFlags(r)
	return slices.Concat(boundFlags{
		bindName(&m.SitesFile, &cli.StringFlag{Name: "sites", Usage: "the sites are in `FILE`", DefaultText: "as for run"}),
		bindInt(&size.Workers, workload.CheckWorkers, &cli.IntFlag{Name: "workers", Aliases: []string{"n"}, Value: 1, Usage: "ask queues and clouds for room for `N` workers"}),
		bindParsed(&size.Memory, parseSize, &cli.StringFlag{Name: "memory", Usage: "ask for `SIZE` of memory for each worker, such as 4GB"}),
		bindParsed(&size.Walltime, atLeast(time.Second), &cli.StringFlag{Name: "walltime", Usage: "ask queues for `TIME` at a time, unless a run needs more", DefaultText: "1h"}),
		bindParsed(&m.Idle, atLeast(time.Second), &cli.StringFlag{Name: "idle", Usage: "a pilot leaves after `TIME` without work, and comes again when there is some", DefaultText: "10m"}),
		bindInt(&size.Cores, workload.CheckCores, &cli.IntFlag{Name: "cores", Usage: "`CORES` for each worker", DefaultText: "those of a slot"}),
		bindInt(&size.GPUs, workload.CheckGPUs, &cli.IntFlag{Name: "gpus", Usage: "`N` GPUs for each worker", DefaultText: "none"}),
		bindParsed(&size.Disk, parseSize, &cli.StringFlag{Name: "disk", Usage: "`SIZE` of scratch space for each worker"}),
	}, ofJobs.only("site", "set", "max-cost", "upload-limit", "lease", "pilot"))
}

// sweepLimit returns the check of a limit of a sweep. In a rerun, 0 removes the earlier limit.
func sweepLimit(s *workload.Spec, message string) func(int) error {
	return func(n int) error {
		if n < 1 && s.Earlier == nil {
			return fmt.Errorf(message, n)
		}
		return nil
	}
}

// minWorkers returns the check of --min. Resolve checks the upper bound, which a job script may set.
func minWorkers(s *workload.Spec) func(int) error {
	return func(n int) error {
		if n < 1 {
			return workload.CheckMin(n, max(s.Workers, 1))
		}
		return nil
	}
}
