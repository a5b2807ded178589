package main

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/urfave/cli/v3"

	"github.com/zorilla-grid/zorilla/cmd/zorilla/internal/help"
	"github.com/zorilla-grid/zorilla/gat/iaas"
	"github.com/zorilla-grid/zorilla/launcher/sites"
	"github.com/zorilla-grid/zorilla/launcher/workload"
	"github.com/zorilla-grid/zorilla/pilot/core/job"
)

// The headings under which --help groups the flags.
const (
	groupSites     = "Sites"
	groupSweep     = "Sweeps (values replace {} or {NAME})"
	groupParallel  = "Parallel programs"
	groupResources = "Resources for each worker or task"
	groupFiles     = "Files"
	groupSoftware  = "Software"
	groupIsolation = "Isolation"
	groupOther     = help.OtherFlags
)

// jobFlags returns the flags that define what to run, and where. Each is bound to its field of r. A
// description must fit on one line of --help; details belong in the guide.
func jobFlags(r *workload.Request) boundFlags {
	s := &r.Spec
	m := &r.Machines
	return boundFlags{
		bindList(&m.Sites, &cli.StringSliceFlag{Name: "site", Category: groupSites, Usage: "run on `SITE`: its name, an SSH host or a URL"}),
		bindName(&m.SitesFile, &cli.StringFlag{Name: "sites", Category: groupSites, Usage: "read the sites from `FILE`", DefaultText: "your own"}),
		bindSettings(&m.Set, setFlag()),
		bindName(&m.Session, &cli.StringFlag{Name: "session", Category: groupSites, Usage: "use the session `NAME`", DefaultText: "the one that is up"}),
		bindBool(&m.New, &cli.BoolFlag{Name: "new", Category: groupSites, Usage: "get new machines even if a session is up"}),
		notEmpty(bindParsed(&m.MaxCost, iaas.ParseMoney, &cli.StringFlag{Name: "max-cost", Category: groupSites, Usage: "allow spending up to `DOLLARS` at clouds"})),
		bindParsed(&m.Lease, atLeast(sites.MinLease), &cli.StringFlag{Name: "lease", Category: groupSites, Usage: "continue offline for `TIME`", DefaultText: "4d; cloud: 16h"}),
		bindRate(&m.UploadLimit, &cli.StringFlag{Name: "upload-limit", Category: groupSites, Usage: "upload files at no more than `RATE`, such as 5MB/s"}),
		bindString(&m.Listen, &cli.StringFlag{Name: "listen", Category: groupSites, Usage: "let pilots connect to this machine at `HOST:PORT`"}),
		bindName(&m.Pilot, &cli.StringFlag{Name: "pilot", Category: groupSites, Usage: "use `FILE` as the pilot binary"}),

		bindList(&s.Array, &cli.StringSliceFlag{Name: "array", Category: groupSweep, Usage: "one task for each number in `RANGE`, such as 1-100"}),
		bindList(&s.Each, &cli.StringSliceFlag{Name: "each", Category: groupSweep, Usage: "one task for each file in `GLOB`, or each line of @FILE"}),
		bindName(&s.Table, &cli.StringFlag{Name: "table", Category: groupSweep, Usage: "one task for each row of the CSV or TSV `FILE`"}),
		bindList(&s.Grid, &cli.StringSliceFlag{Name: "grid", Category: groupSweep, Usage: "one task for each value in `NAME=A,B`; repeat for a grid"}),
		bindIntOrNone(&s.Jobs, sweepLimit(s, "-j %d: the value must be at least 1"), &cli.IntFlag{Name: "jobs", Aliases: []string{"j"}, Category: groupSweep, Usage: "run at most `N` tasks at once"}),
		bindInt(&s.MaxFails, sweepLimit(s, "--max-fails %d: the value must be at least 1"), &cli.IntFlag{Name: "max-fails", Category: groupSweep, Usage: "stop starting tasks after `N` have failed"}),
		bindBool(&s.AsData, &cli.BoolFlag{Name: "as-data", Category: groupSweep, Usage: "accept doubtful rows and cells, such as #x or 0,5"}),
		bindBool(&s.PackLogs, &cli.BoolFlag{Name: "pack-logs", Category: groupSweep, Usage: "store the tasks' stdout and stderr in one file"}),

		bindInt(&s.Workers, workload.CheckWorkers, &cli.IntFlag{Name: "workers", Aliases: []string{"n"}, Value: 1, Category: groupParallel, Usage: "start `N` workers at the same time"}),
		bindInt(&s.Min, minWorkers(s), &cli.IntFlag{Name: "min", Category: groupParallel, Usage: "start as soon as `N` workers have a slot", DefaultText: "all"}),
		bindBool(&s.Once, &cli.BoolFlag{Name: "once", Category: groupParallel, Usage: "run COMMAND in worker 0 only; for scripts with mpirun"}),
		bindString(&s.Network, &cli.StringFlag{Name: "network", Category: groupParallel, Usage: "`NAME` of the network between workers: host or job"}),
		bindPorts(&s.ReversePorts, &cli.StringSliceFlag{Name: "share", Category: groupParallel, Usage: "make this machine's `PORT` available to the workers"}),
		bindParsed(&s.GangWait, atLeast(time.Second), &cli.StringFlag{Name: "gang-wait", Category: groupParallel, Usage: "wait at most `TIME` for missing slots", DefaultText: "10m"}),
		notEmpty(bindString(&s.OnFailure, &cli.StringFlag{Name: "on-failure", Value: string(job.Replace), Category: groupParallel, Usage: "`ACTION` for a lost worker: replace, ignore or cancel"})),

		bindInt(&s.Cores, workload.CheckCores, &cli.IntFlag{Name: "cores", Category: groupResources, Usage: "request `N` cores", DefaultText: "one slot"}),
		bindMemory(s, &cli.StringFlag{Name: "memory", Category: groupResources, Usage: "request and enforce `SIZE`: 4GB, or a range 2GB..16GB"}),
		gpusFlag(&s.Resources, workload.None),
		bindParsed(&s.Disk, parseSize, &cli.StringFlag{Name: "disk", Category: groupResources, Usage: "request `SIZE` of scratch space"}),
		bindParsed(&s.Walltime, atLeast(time.Second), &cli.StringFlag{Name: "walltime", Category: groupResources, Usage: "stop after `TIME`, such as 1h30m or 01:30:00"}),
		bindIntOrNone(&s.Retries, workload.CheckRetries, &cli.IntFlag{Name: "retries", Category: groupResources, Usage: "restart a failed program up to `N` times"}),

		bindName(&s.Project, &cli.StringFlag{Name: "dir", Category: groupFiles, Usage: "start in `DIR` and send its project, or none", DefaultText: "."}),
		bindInputs(s, &cli.StringSliceFlag{Name: "input", Category: groupFiles, Usage: "also send `SRC[:DST]`: a path, SITE:/PATH or a URL"}),
		bindName(&s.Stdin, &cli.StringFlag{Name: "stdin", Category: groupFiles, Usage: "use `FILE` as standard input; - reads a pipe"}),
		bindList(&s.Outputs, &cli.StringSliceFlag{Name: "return", Aliases: []string{help.HiddenAlias}, Category: groupFiles, Usage: "return only the files that match `GLOB`"}),
		bindName(&s.Out, &cli.StringFlag{Name: "out", Category: groupFiles, Usage: "write results to `DIR`, . (in place) or SITE:/PATH"}),
		bindList(&s.Live, &cli.StringSliceFlag{Name: "live", Category: groupFiles, Usage: "copy back files matching `GLOB` during the run"}),
		bindList(&s.Checkpoint, &cli.StringSliceFlag{Name: "checkpoint", Category: groupFiles, Usage: "save files matching `GLOB`, and restart from them"}),

		bindList(&s.Env, &cli.StringSliceFlag{Name: "env", Category: groupSoftware, Usage: "set a variable `K=V`; a plain K passes on its value"}),
		bindName(&s.Packages, &cli.StringFlag{Name: "packages", Category: groupSoftware, Usage: "install packages from `FILE`, conda or none"}),
		bindList(&s.With, &cli.StringSliceFlag{Name: "with", Category: groupSoftware, Usage: "add the conda package `SPEC`, such as r-base=4.4"}),
		bindBool(&s.Build, &cli.BoolFlag{Name: "build", Category: groupSoftware, Usage: "allow building packages and running install scripts"}),
		bindString(&s.Runtime, &cli.StringFlag{Name: "runtime", Value: "auto", Category: groupSoftware, Usage: "`TYPE` of COMMAND: auto, command, native or jvm"}),
		bindList(&s.JVM, &cli.StringSliceFlag{Name: "jvm-opt", Category: groupSoftware, Usage: "pass `OPTION` to java"}),

		bindBool(&s.Sandbox, &cli.BoolFlag{Name: "sandbox", Category: groupIsolation, Usage: "confine workers to their own files and network"}),
		bindBool(&s.AllowNetwork, &cli.BoolFlag{Name: "allow-network", Category: groupIsolation, Usage: "let sandboxed workers reach other hosts"}),
		bindBool(&s.AllowShell, &cli.BoolFlag{Name: "allow-shell", Category: groupIsolation, Usage: "let zorilla shell enter sandboxed workers"}),
		bindList(&s.Binds, &cli.StringSliceFlag{Name: "bind", Category: groupIsolation, Usage: "mount `SRC[:DST]` in the sandbox or image; may end in :ro"}),
		bindBool(&s.Guests, &cli.BoolFlag{Name: "guests", Category: groupIsolation, Usage: "also run at guests, which can read and fake the data"}),
		bindBool(&s.TrustGuests, &cli.BoolFlag{Name: "trust-guests", Category: groupIsolation, Usage: "like --guests, and trust them with this machine"}),
		bindName(&s.Image, &cli.StringFlag{Name: "image", Category: groupIsolation, Usage: "run in `IMAGE`: docker://NAME, or a SIF, tar or OVA file"}),
		bindParsed(&s.Entrypoint, parseEntrypoint, &cli.StringFlag{Name: "entrypoint", Category: groupIsolation, Usage: "use `PROG` as the image's entry point; '' for none"}),

		bindName(&s.Name, &cli.StringFlag{Name: "name", Category: groupOther, Usage: "call the run `NAME`, for ps and in place of RUN"}),
		bindOnEnd(&s.OnEnd, &cli.StringFlag{Name: onEndFlag, Category: groupOther, Usage: "run the shell command `CMD` here when the run ends"}),
	}
}

// parseEntrypoint parses the value of --entrypoint, which is one word, as in Docker.
func parseEntrypoint(program string) ([]string, error) { return []string{program}, nil }

// gpusFlag returns --gpus, bound to the GPUs of r. It stores an explicit 0 as none.
func gpusFlag(r *sites.Resources, none int) boundFlag {
	f := &cli.StringFlag{Name: "gpus", Category: groupResources, Usage: "request `N` GPUs, such as 1, 0.25 or a100:2"}
	return boundFlag{f, func(c *cli.Command) error {
		request, err := workload.ParseGPUs(c.String(f.Name))
		r.GPUs = cmp.Or(request.Count, none)
		r.PerGPU = request.PerGPU
		r.GPUModel = request.Model
		return err
	}, func() []string {
		request := workload.GPURequest{Count: max(0, r.GPUs), PerGPU: r.PerGPU, Model: r.GPUModel}
		return valueIf(r.GPUs != 0, request.String())
	}}
}

// setFlag returns the definition of --set.
func setFlag() *cli.StringSliceFlag {
	return &cli.StringSliceFlag{Name: "set", Category: groupSites, Usage: "override a site's `KEY=VALUE`, as in das.queue=long"}
}

// ungrouped removes the category of f, for a command whose help has a single list of flags.
func ungrouped(f *cli.StringSliceFlag) *cli.StringSliceFlag {
	f.Category = ""
	return f
}

// viewFlags returns the flags that control how a run is displayed.
func viewFlags(r *workload.Request) boundFlags {
	v := &r.Spec.View
	return boundFlags{
		bindBool(&v.JSON, &cli.BoolFlag{Name: "json", Category: groupOther, Usage: "print events as JSON lines on standard output"}),
		bindBool(&v.UI, &cli.BoolFlag{Name: "ui", Category: groupOther, Usage: "print the address of a web page that shows the run"}),
		bindBool(&v.Prefix, &cli.BoolFlag{Name: "prefix", Category: groupOther, Usage: "start each line of output with [RANK]"}),
		bindBool(&v.Quiet, &cli.BoolFlag{Name: "quiet", Aliases: []string{"q"}, Category: groupOther, Usage: "report only problems"}),
		bindBool(&v.Verbose, &cli.BoolFlag{Name: "verbose", Aliases: []string{"v"}, Category: groupOther, Usage: "report every pilot and worker"}),
	}
}

// machineFlags returns the flags that choose the machines of a session.
func machineFlags(r *workload.Request) boundFlags {
	m := &r.Machines
	size := &r.Machines.Size
	ofJobs := jobFlags(r)
	return slices.Concat(ofJobs.only("site", "sites", "set", "max-cost", "lease", "upload-limit", "listen", "pilot"), boundFlags{
		bindInt(&size.Workers, workload.CheckWorkers, &cli.IntFlag{Name: "workers", Aliases: []string{"n"}, Category: groupResources, Usage: "request slots for `N` workers", DefaultText: "1"}),
		bindParsed(&size.Memory, parseSize, &cli.StringFlag{Name: "memory", Category: groupResources, Usage: "request `SIZE` of memory, such as 4GB"}),
		bindParsed(&size.Walltime, atLeast(time.Second), &cli.StringFlag{Name: "walltime", Category: groupResources, Usage: "request batch jobs of `TIME`", DefaultText: "1h"}),
		bindParsed(&m.Idle, atLeast(time.Second), &cli.StringFlag{Name: "idle", Category: groupSites, Usage: "stop a pilot after `TIME` without work", DefaultText: "10m"}),
		bindInt(&size.Cores, workload.CheckCores, &cli.IntFlag{Name: "cores", Category: groupResources, Usage: "request `N` cores", DefaultText: "one slot"}),
		gpusFlag(&size.Resources, 0),
		bindParsed(&size.Disk, parseSize, &cli.StringFlag{Name: "disk", Category: groupResources, Usage: "request `SIZE` of scratch space"}),
	})
}

// sweepLimit returns the check for -j or --max-fails, which must be positive. A rerun also accepts 0,
// which removes the earlier limit.
func sweepLimit(s *workload.FullSpec, message string) func(int) error {
	return func(n int) error {
		if n < 1 && s.Earlier == nil {
			return fmt.Errorf(message, n)
		}
		return nil
	}
}

// minWorkers returns the check that --min is at least 1. The upper bound is checked later, because a job
// script may set the number of workers.
func minWorkers(s *workload.FullSpec) func(int) error {
	return func(n int) error {
		if n < 1 {
			return workload.CheckMin(n, max(s.Workers, 1))
		}
		return nil
	}
}
