package main

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/zorilla-grid/zorilla/cmd/zorilla/terminal"
	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/gat/shellquote"
	"github.com/zorilla-grid/zorilla/launcher"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/workload"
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
	var r workload.Request
	flags := slices.Concat(jobFlags(&r), viewFlags(&r))
	return &cli.Command{
		Name:        "run",
		Usage:       "get machines, run a program on them, bring its results home, leave nothing",
		UsageText:   "[flags] COMMAND [ARG...]",
		Description: runHelp,
		Flags:       flags.definitions(&cli.BoolFlag{Name: "dry-run", DisableDefaultText: true, Usage: "only tell what would be done, as zorilla plan does"}),
		Action: func(c *cli.Context) error {
			r.Spec.Command = c.Args().Slice()
			err := flags.apply(c)
			switch {
			case c.Bool("dry-run") && err == nil:
				return showPlan(c, r, stdout)
			case err != nil:
				return refuse(err, c.Bool("json") && !c.Bool("dry-run"), stdout)
			}
			return run(c, r, r.Spec.View, stdout, stderr)
		},
	}
}

// configOf returns the configuration of this program's sessions.
func configOf(r workload.Request) launcher.Config {
	cfg := launcher.Config{
		Machines:    r.Machines,
		Self:        true,
		Version:     version(),
		CommandLine: commandLine(),
	}
	cfg.Verbose = r.Spec.View.Verbose
	return cfg
}

// commandLine returns the command line of this process as it is shown and recorded.
func commandLine() []string { return append([]string{"zorilla"}, os.Args[1:]...) }

// run runs a job and displays it. It serves run, rerun, and attach when that takes a sweep over.
func run(c *cli.Context, r workload.Request, view workload.View, stdout, stderr *os.File) error {
	screen := terminal.NewScreen(stdout, stderr, !view.Quiet)
	asker := terminal.NewAsker(screen)
	submission, session, err := prepare(c.Context, r, asker.Ask)
	if errors.Is(err, errTaken) {
		return err
	}
	if err != nil {
		return refuse(addHints(c, r, err), view.JSON, stdout)
	}
	job := submission.Resolved()
	stop := interrupts(screen, asker)
	defer stop.close()
	printer := terminal.NewPrinter(screen, terminal.PrinterOptions{
		Workers: job.Workers,
		JSON:    view.JSON,
		Prefix:  view.Prefix,
		Quiet:   view.Quiet,
		Verbose: view.Verbose,
		Gone:    stop.gone,
	})
	warned := false
	warnOfPipe := func() {
		if !warned && job.Stdin == "" && job.StdinFrom == nil && hasPipedInput() {
			warned = true
			screen.Printf("warning: what is piped into this command is not read; --stdin - gives it to the workers")
		}
	}
	hooks := launcher.Hooks{
		Events: func(e record.Event) {
			if _, ok := e.Data.(record.RunStarted); ok {
				stop.began(e.Run)
				warnOfPipe()
			}
			printer.Event(e)
		},
		HideTaskOutput: printer.HidesTasks(),
		Notes:          printer.Notes,
		Stop:           stop.stopper(),
	}
	screen.Start()

	if session != nil {
		defer redial(session, asker.Ask, screen.Printf)()
	}
	ctx := context.Background()
	if job.Resume {
		ctx = stop.detaches(ctx)
	}
	result := submission.Run(ctx, hooks)
	if job.Resume && result.State == "" {
		asker.Close()
		printer.Close()
		screen.Close()
		return notFinished(result, screen.Printf)
	}
	defer showOnEnd(stderr, runOnEnd(submission, result))

	asker.Close()
	if view.JSON && !printer.Ended() { // the job was refused before it began
		printEnd(stdout, result)
	}
	warnOfPipe() // the pipe's writer may have been slow
	unwritten := printer.Close()
	screen.Close()
	if result.Err != nil && (job.Sweep == nil || result.Outcome != record.OutcomeApp) { // each failed task was reported
		printer.Failed(result.Err)
	}
	if result.Outcome == record.OutcomeApp {
		suggestInputs(screen, job.MissingInputs(printer.Complaints()))
	}
	if result.Resumable {
		screen.Printf("run %s: %s", result.Run, goesOnAlone(result.Run, result.Session))
	} else {
		tellLeftovers(screen, result.Session, result.Report.Leftovers)
	}
	if unwritten != nil && result.Exit == 0 {
		screen.Printf("standard output is not complete: %v; see %s", unwritten, terminal.ShortPath(result.Out))
		return statusOf(record.ExitSites)
	}
	return statusOf(result.Exit)
}

// prepare returns the job of a request, and the session in the background that it runs in. That
// session is nil if the job gets machines of its own.
func prepare(ctx context.Context, r workload.Request, ask gat.Asker) (*launcher.Submission, *launcher.Session, error) {
	cfg := configOf(r)
	cfg.Ask = ask
	cfg.Stdin = os.Stdin
	spec := r.Spec
	spec.CommandLine = cfg.CommandLine
	if spec.Earlier != nil && spec.Earlier.Resume {
		submission, err := launcher.Prepare(cfg, spec)
		if err != nil && finishedMeanwhile(spec.Earlier.Run) {
			err = errTaken
		}
		return submission, nil, err
	}
	session, err := launcher.Connect(ctx, cfg)
	if errors.Is(err, launcher.ErrNoSession) {
		submission, err := launcher.Prepare(cfg, spec)
		return submission, nil, err
	}
	if err != nil {
		return nil, nil, err
	}
	submission, err := session.Prepare(spec)
	return submission, session, err
}

// addHints completes the error about a request with the parts that depend on the command line.
func addHints(c *cli.Context, r workload.Request, err error) error {
	if errors.Is(err, workload.ErrNoCommand) {
		return &usageError{err, c.Command.HelpName}
	}
	rewrite, ok := errors.AsType[*workload.RewriteError](err)
	if !ok {
		return err
	}
	before := commandLine()[:len(os.Args)-c.NArg()]
	if rewrite.Sbatch {
		before = []string{"zorilla", "slurm"}
		if r.Machines.SitesFile != "" {
			before = append(before, "--sites", r.Machines.SitesFile)
		}
		for _, site := range r.Machines.Sites {
			before = append(before, "--site", site)
		}
		for _, setting := range r.Machines.Set {
			before = append(before, "--set", setting)
		}
	}
	return &usageError{err: &workload.RewriteError{Problem: rewrite.Problem, Words: append(before, rewrite.Words...)}}
}

// refuse returns the error of a run that does not begin. With asJSON it also prints an end event, where
// scripts look for the reason.
func refuse(err error, asJSON bool, stdout *os.File) error {
	if asJSON {
		printEnd(stdout, launcher.Result{Outcome: record.OutcomeUsage, Exit: record.ExitUsage, Err: err})
	}
	return err
}

// printEnd prints the end event of a run that had no events.
func printEnd(stdout *os.File, result launcher.Result) {
	end := record.RunEnded{Outcome: result.Outcome, Exit: result.Exit}
	if result.Err != nil {
		end.Error = result.Err.Error()
	}
	_ = terminal.PrintEvent(stdout, record.Event{Time: time.Now(), Run: result.Run, Data: end})
}

// hasPipedInput reports whether standard input is a pipe or a socket with unread data.
func hasPipedInput() bool {
	info, err := os.Stdin.Stat()
	return err == nil && info.Mode()&(fs.ModeNamedPipe|fs.ModeSocket) != 0 && terminal.Unread(os.Stdin)
}

// suggestInputs shows the flags that send the files which a failed program did not find.
func suggestInputs(screen *terminal.Screen, missing []workload.Input) {
	var flags []string
	for _, in := range missing {
		flags = append(flags, "--input "+shellquote.Readable(in.String()))
	}
	if len(flags) > 0 {
		screen.Printf("the program named what stayed here; to take it along write: %s", strings.Join(flags, " "))
	}
}

// tellLeftovers shows how to remove what a session may have left at its sites.
func tellLeftovers(screen *terminal.Screen, session string, leftovers []record.Leftover) {
	if slices.ContainsFunc(leftovers, func(l record.Leftover) bool { return l.Kind == record.KindResults }) {
		screen.Printf("to fetch the results that wait at a site, and to clean up there: zorilla gc --fetch %s", session)
	} else if len(leftovers) > 0 {
		screen.Printf("%v", &launcher.LeftoverError{Session: session, Leftovers: leftovers})
	}
}
