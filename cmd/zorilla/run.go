package main

import (
	"context"
	"io"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/zorilla-grid/zorilla/cmd/zorilla/terminal"
	"github.com/zorilla-grid/zorilla/launcher/format"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/runner"
	"github.com/zorilla-grid/zorilla/launcher/workload"
	"github.com/zorilla-grid/zorilla/pilot/core/job"
)

const runHelp = `COMMAND is what you would type without zorilla: a file here (a program, a script, a
jar), or a program that each site has on its PATH, such as python3. Flags come before
it: all that follows belongs to it. One word with spaces that names no file is a line
for the shell, such as 'sort in.txt | ./count > out.txt'.

The directory that you are in goes along when a program of yours or an interpreter runs,
or when a word of COMMAND names something in it, and workers start in their own copy.
Other files that words name are sent too, with their index files, and so are the targets
of links. Files that git ignores, and .env, stay here unless they are named; the run lists
them. The file .zorillaignore has more such rules, and with ! takes back. Variables of
your terminal reach other sites only with --env.

Packages go along too: those of uv.lock, pylock.toml, requirements.txt or
package-lock.json, else of the script's own list or the active environment. Each host
installs them once. --packages also takes an archive of conda-pack or pixi-pack, and none
for what each site has.

--array, --each and --grid run COMMAND once for each of many values, which stand in it
as {}, {#} (the task's number) or {NAME}: as many tasks at once as there is room for. -n
starts one parallel program instead, all of its workers at once. The output directory has
task-NUMBER/ for each task, and tasks.csv with values, exit status, time, host and last
line of all; "zorilla rerun" runs again what failed. A task finds its number in
ZORILLA_TASK, as in SLURM_ARRAY_TASK_ID, SGE_TASK_ID and PBS_ARRAY_INDEX.

A script with #SBATCH, #PBS, #$ or #BSUB lines runs as it is at any site, a worker a node:
its lines stand for the flags that you do not give. It finds its scheduler's variables and
srun; "zorilla plan SCRIPT" tells what becomes of each line.

mpirun or mpiexec under -n runs once and starts a rank for each worker, with --cores
threads; --once does that for a script. The ranks of a host share the directory of its
lowest worker. When a worker is lost the job ends, or with --retries starts again as a whole.
Other commands find RANK, WORLD_SIZE, MASTER_ADDR and what else PyTorch reads.

Standard input that is a file (< FILE) is given to each worker, as is the file that
--stdin names; a pipe is with --stdin -.

Each worker finds its rank, from 0, in ZORILLA_RANK and their number in
ZORILLA_SIZE. With -n 2 or more, HTTP at ZORILLA_POOL tells who joins, leaves
and dies. What the workers write to their standard output goes to ours;
everything else is told on standard error. Files and a report are in the output
directory: worker-RANK/stdout, worker-RANK/stderr, worker-RANK/ with the files
that the worker made or changed in its directory, and report.json. What cannot
come home stays where it is for three days; report.json has the command that
fetches it, and the exit status is not 0.

Inputs that the program removed are listed in .zorilla-changes beside its stdout.

With --out . these files go where the program would have put them had it run here, when
all workers or tasks have ended. Files that are replaced or removed go to replaced/ in the
output directory. A path about which tasks disagree is not changed. A file that you have
edited since the start, or that was not sent along, stays: the new one lies beside it, as
NAME.zorilla-RUN. Nothing is written below .git or to your settings. Scripts and programs
from another machine stay in the output directory unless --output names them. No list of
file types is complete, so --out . trusts the sites with the files that it puts in place.

--live brings files to where the end would put them, within seconds: whole when the program
has closed or renamed them, and as they are once they have been open for 5 seconds, as logs
are. They go when another attempt begins anew. With --out . scripts, programs and names
that several workers have wait for the end.

--checkpoint names the files in which the program saves its state. A worker or task that
starts again finds the newest complete set. A file counts once it was renamed into place, or
closed by a program that goes on or was told to stop. For files that belong together, write
the number of the step to a file and rename that to $ZORILLA_CHECKPOINT: then all ranks go
on from the newest step that each of them has, and find it there. Copies are made while this
machine is reachable; "zorilla ps" tells which step is safe. What is not done at the end
has its last one in checkpoints/ of the output directory. The flag trusts the sites with
these files: they are restored at any site, though they replace inputs only at their own.
The logs and other files of the start before are kept in replaced/worker-0.start-1.

--on-end runs once, for at most 10 minutes, also when the terminal was closed; after a
crash "zorilla gc" runs it. It finds ZORILLA_RUN, ZORILLA_OUTCOME, ZORILLA_EXIT,
ZORILLA_SECONDS, ZORILLA_OUT, and the numbers of tasks or workers in ZORILLA_TOTAL,
ZORILLA_DONE and ZORILLA_FAILED. It may hold a token: no site and no report gets it.

What goes along is read when the run begins: you can go on editing. Results of
earlier runs do not go along.

--site lab is a site of the file below, or a host as ssh knows it: where that has sbatch or
qsub the workers go through the queue. --site ssh://lab is the host itself, and needs no
file either. Of a host that others use only what is free is taken.

Without --site and --sites it runs in the session that is up, if there is one: see "zorilla up".
Otherwise the sites come from --sites, else ./sites.toml, if nobody else can write it, else
zorilla/sites.toml in your configuration directory. Without any the program runs on
this machine. A file:

   [site.das]
   url = "ssh://me@head.example.org"
   hosts = ["node[01-16]"]            # reached through head
   memory = "16GB"                    # of each pilot

   [site.big]
   url = "slurm+ssh://me@cluster.example.org"   # or sge+ssh, pbs+ssh, prun+ssh
   pilots = 40                        # jobs in its queue
   cores = 16                         # of each

   [site.cloud]
   url = "ec2://eu-west-1"            # when others stay full; needs --max-cost

   [site.grid]                        # Globus; needs "public" at another site
   url = "gram://grid.example.org/jobmanager-slurm"

   [site.here]
   url = "local:"

A worker that its site's wall time ends, or whose machine is taken back, gets SIGTERM
first. What it has changed by then comes home, and its next start at the same site has
its directory as it was, but for links that lead out of it. At another site it has only
what --checkpoint names. What is not home by then waits with the hub on the site's head
node for three days, if it gets there in time: "stop_before" of a site gives more time.
Without a hub (hub = "none") it is lost.

"zorilla plan" tells what run would do; "zorilla sites check" what works where.

Ctrl-C stops the workers, collects their files and cleans up; a second one only
cleans up. A closed terminal stops nothing: "zorilla attach" follows the run. A sweep
goes on at its sites while this machine sleeps, and attach takes it over if run was killed.

Examples:
   zorilla run python3 sim.py --seed 1                        here
   zorilla run --site ssh://lab --array 1-300 python3 sim.py --seed {}
   zorilla run -n 4 --output 'result-*' ./simulate --steps 1000
   zorilla run -n 32 mpirun ./solve
   zorilla run --sites sites.toml -n 40 --min 10 model.jar data

Exit status:
   the program's own when all failures agree, 1 when they differ, 128+n for a
   signal; 0 when all went well; 2 for a mistake on the command line or in the
   sites file; 3 when no site gave resources, or results are not all here; 4
   when a limit of yours ended it; 130 when you did. "outcome" in report.json
   tells them apart: ok, app, usage, sites, limit, interrupted.`

func runCommand(stdout, stderr *os.File) *cli.Command {
	return &cli.Command{
		Name:        "run",
		Usage:       "get machines, run a program on them, bring its results home, leave nothing",
		UsageText:   "[flags] COMMAND [ARG...]",
		Description: runHelp,
		Flags: append(append(jobFlags(), viewFlags()...),
			&cli.BoolFlag{Name: "dry-run", DisableDefaultText: true, Usage: "only tell what would be done, as zorilla plan does"}),
		Action: func(c *cli.Context) error { return run(c, stdout, stderr) },
	}
}

// viewFlags say what is told of a run.
func viewFlags() []cli.Flag {
	return []cli.Flag{
		&cli.BoolFlag{Name: "json", DisableDefaultText: true, Usage: "write events to standard output, one JSON object per line"},
		&cli.BoolFlag{Name: "prefix", DisableDefaultText: true, Usage: "write [RANK] before the workers' lines even if nobody watches"},
		&cli.BoolFlag{Name: "quiet", Aliases: []string{"q"}, DisableDefaultText: true, Usage: "tell about problems only"},
		&cli.BoolFlag{Name: "verbose", Aliases: []string{"v"}, DisableDefaultText: true, Usage: "tell about every worker and pilot, and keep the log of a site that loses one"},
	}
}

// jobFlags say what is to be run, and where.
func jobFlags() []cli.Flag {
	return append(sweepFlags(), []cli.Flag{
		&cli.StringFlag{Name: "sites", Usage: "the sites are in `FILE`", DefaultText: "see below"},
		&cli.StringSliceFlag{Name: "site", Usage: "use only `SITE`: one of the file by its name, or a URL such as ssh://me@host; may be repeated"},
		&cli.StringFlag{Name: "in", Usage: "use the session `NAME`, see zorilla up", DefaultText: "the one that is up"},
		&cli.BoolFlag{Name: "new", DisableDefaultText: true, Usage: "take machines of its own, though a session is up"},
		&cli.IntFlag{Name: "workers", Aliases: []string{"n"}, Value: 1, Usage: "start `N` workers"},
		&cli.IntFlag{Name: "min", Usage: "start as soon as `N` workers have a place", DefaultText: "all"},
		&cli.BoolFlag{Name: "once", DisableDefaultText: true, Usage: "run COMMAND in worker 0 alone; mpirun in it starts a rank in each worker"},
		&cli.StringSliceFlag{Name: "share", Usage: "workers reach `PORT[,PORT]` of this machine at their own localhost"},
		&cli.StringFlag{Name: "dir", Usage: "bring `DIR` in place of the current directory, or none", DefaultText: "that of the project"},
		&cli.StringSliceFlag{Name: "input", Usage: "bring `SRC[:DST]`, a file or directory, to each worker, or with SRC:DST:ro one copy for all of a host, to be read only; SRC may be SITE:/PATH or URL#sha256=DIGEST; may be repeated"},
		&cli.StringSliceFlag{Name: "output", Usage: "bring files that match `GLOB` home, and no others; may be repeated"},
		&cli.StringSliceFlag{Name: "live", Usage: "bring files that match `GLOB` home while they are written; may be repeated"},
		&cli.StringSliceFlag{Name: "checkpoint", Usage: "keep files that match `GLOB` safe at another site and here, and start again with them; may be repeated"},
		&cli.StringFlag{Name: "out", Usage: "output `DIR`, new or empty; with . files go where the program would have put them here", DefaultText: "./zorilla-RUN, to which zorilla-last leads"},
		&cli.StringFlag{Name: runner.OnEndFlag, Usage: "run `COMMAND`, a line for the shell, on this machine when the run has ended"},
		&cli.StringSliceFlag{Name: "env", Usage: "set `K=V` for the workers, or K to its value here; may be repeated"},
		&cli.StringFlag{Name: "stdin", Usage: "give `FILE`, or with - what is piped in, to each worker as standard input"},
		&cli.IntFlag{Name: "cores", Usage: "`CORES` for each worker", DefaultText: "those of a slot"},
		&cli.StringFlag{Name: "memory", Usage: "`SIZE` of memory for each worker, such as 4GB; one whose processes use more together is ended", DefaultText: "that of a slot, no limit"},
		&cli.IntFlag{Name: "gpus", Usage: "`N` GPUs for each worker", DefaultText: "none"},
		&cli.StringFlag{Name: "disk", Usage: "`SIZE` of scratch space for each worker"},
		&cli.StringFlag{Name: "walltime", Usage: "end a worker that runs for longer than `TIME`, such as 1h30m or 01:30:00"},
		&cli.StringFlag{Name: "max-cost", Usage: "spend up to `DOLLARS` at clouds, without being asked", DefaultText: "nothing unasked"},
		&cli.StringFlag{Name: "gang-wait", Usage: "hold pilots at most `TIME` for a job that still lacks others", DefaultText: "10m"},
		&cli.StringFlag{Name: "network", Usage: "host or job: `WHICH` network several workers have; in job they are worker-0, worker-1, ... across sites", DefaultText: "host at one site, else job"},
		&cli.StringFlag{Name: "on-failure", Value: string(job.Replace), Usage: "replace, ignore, or cancel: `WHAT` to do when a worker is lost with its machine"},
		&cli.IntFlag{Name: "retries", Usage: "start a program that failed by itself up to `N` times again"},
		&cli.BoolFlag{Name: "build", DisableDefaultText: true, Usage: "build packages that have no wheel, and run install scripts"},
		&cli.StringFlag{Name: "packages", Usage: "install what `FILE` names for the workers, none, or conda: the active environment", DefaultText: "what the directory has"},
		&cli.StringFlag{Name: "runtime", Value: "auto", Usage: "auto, command, native or jvm: `HOW` to run COMMAND; command is a program that the sites have"},
		&cli.StringSliceFlag{Name: "jvm-opt", Usage: "`OPTION` for the java command; may be repeated"},
		&cli.StringFlag{Name: "upload-limit", Usage: "send files and packages from this machine at `RATE` at most, such as 5MB/s"},
		&cli.StringFlag{Name: "lease", Usage: "workers elsewhere go on for `TIME` without this machine; what they leave waits for three days", DefaultText: "16h"},
		&cli.StringFlag{Name: "pilot", Usage: "use `FILE` as the pilot binary", DefaultText: "$ZORILLA_PILOT, else found or built"},
	}...)
}

func run(c *cli.Context, stdout, stderr *os.File) error {
	if c.Bool("dry-run") {
		return showPlan(c, stdout)
	}
	view := viewOf(c)
	var job workload.Job
	var cfg runner.Config
	var opts runner.Options
	in, err := chosenSession(c)
	if err == nil {
		cfg, job, opts, err = wanted(c, in)
	}
	if err == nil && !job.Resume {
		var stdin io.Closer
		if stdin, err = setStdin(&job, c.String("stdin")); err != nil {
			err = &usageError{err, ""}
		}
		defer stdin.Close()
	}
	if err != nil {
		if view.Bool("json") {
			// Scripts get the reason where they look for it.
			terminal.PrintEvent(stdout, record.Event{Time: time.Now(), Data: record.RunEnded{
				Outcome: record.OutcomeUsage, Exit: record.ExitUsage, Error: err.Error()}})
		}
		return err
	}
	screen := terminal.NewScreen(stdout, stderr, !view.Bool("quiet"))
	asker := terminal.NewAsker(screen)
	stop := interrupts(screen, asker)
	defer stop.Close()
	printer := terminal.NewPrinter(screen, terminal.PrinterOptions{
		Workers: job.Workers,
		JSON:    view.Bool("json"),
		Prefix:  view.Bool("prefix"),
		Quiet:   view.Bool("quiet"),
		Verbose: view.Bool("verbose"),
		Gone:    stop.Gone,
	})
	cfg.Ask = asker.Ask
	opts.Notes = printer.Notes
	job.Unseen = printer.HidesTasks()
	ignored := false
	tellIgnored := func() {
		if !ignored && stdinIgnored(job) {
			ignored = true
			screen.Say("warning: what is piped into this command is not read; --stdin - gives it to the workers")
		}
	}
	opts.Events = func(e record.Event) {
		if _, ok := e.Data.(record.RunStarted); ok {
			stop.Began(e.Run)
			tellIgnored()
		}
		printer.Event(e)
	}
	screen.Start()

	launch := func(ctx context.Context, job workload.Job, opts runner.Options, stop runner.Stopper) runner.Result {
		return runner.Run(ctx, cfg, job, opts, stop)
	}
	if in != nil {
		launch = in.Run
		defer in.redial(asker.Ask, screen.Say)()
	}
	ctx := context.Background()
	if job.Resume {
		ctx = stop.Detaches(ctx)
	}
	result := launch(ctx, job, opts, stop.Stopper())
	if job.Resume && result.State == "" {
		asker.Close()
		printer.Close()
		screen.Close()
		return notFinished(result, screen.Say)
	}
	tellOnEnd := runOnEnd(result)
	defer tellOnEnd(stderr)

	asker.Close()
	if view.Bool("json") && !printer.Ended() {
		// It was refused before it began.
		end := record.RunEnded{Outcome: result.Outcome, Exit: result.Exit}
		if result.Err != nil {
			end.Error = result.Err.Error()
		}
		terminal.PrintEvent(stdout, record.Event{Time: time.Now(), Run: result.Run, Data: end})
	}
	tellIgnored() // who writes may have been slow
	unwritten := printer.Close()
	screen.Close()
	if result.Err != nil && (job.Sweep == nil || result.Outcome != record.OutcomeApp) { // each failure was told
		printer.Failed(result.Err)
	}
	if result.Outcome == record.OutcomeApp {
		if flags := notSent(job, printer.Complaints()); len(flags) > 0 {
			screen.Say("the program named what stayed here; to take it along write: %s", strings.Join(flags, " "))
		}
	}
	if result.Resumable {
		screen.Say("run %s: %s", result.Run, goesOnAlone(result.Run, result.Session))
	} else {
		tellLeftovers(screen, result)
	}
	if unwritten != nil && result.Exit == 0 {
		screen.Say("standard output is not complete: %v; see %s", unwritten, terminal.ShortPath(result.Out))
		return statusOf(record.ExitSites)
	}
	return statusOf(result.Exit)
}

func tellLeftovers(screen *terminal.Screen, result runner.Result) {
	if slices.ContainsFunc(result.Report.Leftovers, func(l record.Leftover) bool { return l.Kind == record.KindResults }) {
		screen.Say("to fetch the results that wait at a site, and to clean up there: zorilla gc --fetch %s", result.Session)
	} else if n := len(result.Report.Leftovers); n > 0 {
		screen.Say("%d %s may be left behind; remove with: zorilla gc %s", n, format.Plural(n, "thing"), result.Session)
	}
}
