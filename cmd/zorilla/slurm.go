package main

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"os/signal"
	"runtime"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/urfave/cli/v2"
	"golang.org/x/term"

	"github.com/zorilla-grid/zorilla/cmd/zorilla/terminal"
	"github.com/zorilla-grid/zorilla/gat/shellquote"
	"github.com/zorilla-grid/zorilla/launcher"
	"github.com/zorilla-grid/zorilla/launcher/daemon"
	"github.com/zorilla-grid/zorilla/launcher/format"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/slurm"
	"github.com/zorilla-grid/zorilla/launcher/slurm/commands"
	"github.com/zorilla-grid/zorilla/launcher/workload"
)

const slurmHelp = `COMMAND runs here, and finds our sbatch, squeue, sacct, scancel, srun, scontrol, sinfo,
sacctmgr and sshare first on its PATH. Its jobs run in the session that is up, or on
sites that are taken as for "zorilla up"; without -n a queue is asked for 64 cores, for a
single sbatch or srun for one worker. When COMMAND has ended, its jobs are waited for.
This machine must stay on meanwhile. Without COMMAND a line is printed that gives a shell
these commands for as long as the session is up.

No shared file system is needed. Each job gets a copy of the project when it starts, with
what git ignores but without what .zorillaignore names, at the same absolute path as
here; so it gets the virtual or conda environment that submits. That needs Linux with
user namespaces, or --link. Variables go along if the script reads them or COMMAND has
set them.

A job is RUNNING until the files that it made or changed are here, as with "run --out .";
those that it replaced or removed go to .zorilla-jobs. Scripts and programs are put in
place too, so this command trusts the sites with this machine. Jobs that run at the same
time do not see each other's files: if two change one, the second lies beside it as
NAME.zorilla-JOB. A job whose dependency has failed is cancelled.
Partitions, accounts and --exclusive are ignored. sacct knows the jobs of a week.
srun passes no standard input on; -i FILE gives it one.

Examples:
   zorilla slurm snakemake --executor slurm -j 200
   zorilla slurm --site lab python app.py -m hydra/launcher=submitit_slurm
   zorilla slurm --share 54321 python parsl_app.py
   zorilla slurm sacct
   eval "$(zorilla slurm)"

Exit status: that of COMMAND; 2 for a mistake; 3 when there is no session; 130 for
Ctrl-C, which cancels all its jobs.`

func slurmCommand(stdout, stderr *os.File) *cli.Command {
	var r workload.Request
	var cfg slurm.Config
	flags := slices.Concat(sessionFlags(&r), boundFlags{
		bindName(&cfg.Root, &cli.StringFlag{Name: "dir", Usage: "the project is `DIR`", DefaultText: "that of the current directory"}),
		bindList(&cfg.Inputs, &cli.StringSliceFlag{Name: "input", Usage: "jobs only read `DIR`, in the project or outside: a host has one copy for all; may be repeated"}),
		bindBool(&cfg.Link, &cli.BoolFlag{Name: "link", Usage: "hosts without user namespaces may make symbolic links at these paths, for one job at a time"}),
	}, jobFlags(&r).only("env", "share", "packages", "build"), viewFlags(&r).only("quiet", "verbose"))
	return &cli.Command{
		Name:        "slurm",
		Usage:       "let a program that submits to Slurm use your machines",
		UsageText:   "[flags] [COMMAND [ARG...]]",
		Description: slurmHelp,
		Flags:       flags.definitions(),
		Action: func(c *cli.Context) error {
			if err := flags.apply(c); err != nil {
				return err
			}
			cfg.Spec = r.Spec
			return runSlurm(c, r, cfg, stdout, stderr)
		},
	}
}

func runSlurm(c *cli.Context, r workload.Request, cfg slurm.Config, stdout, stderr *os.File) error {
	if runtime.GOOS == "windows" {
		return usage("", "no host can have the paths of Windows, which jobs would name; use zorilla slurm in WSL")
	}
	if commands.NeedsNoQueue(c.Args().First()) {
		return statusOf(commands.Main(c.Args().Slice(), os.Stdin, stdout, stderr))
	}
	cfg.Commands = commands.Names()
	if err := cfg.Complete(); err != nil {
		return &usageError{err, ""}
	}
	cfg.Printf = terminal.NewScreen(stderr, stderr, false).Printf
	if !c.Args().Present() {
		return queueForShell(c, r, cfg, stdout, stderr)
	}
	if _, err := exec.LookPath(c.Args().First()); err != nil && !slices.Contains(cfg.Commands, c.Args().First()) {
		return usage("", "%s: %w", c.Args().First(), errors.Unwrap(err))
	}
	signals := make(chan os.Signal, 2)
	signal.Notify(signals, os.Interrupt, syscall.SIGTERM)
	defer signal.Stop(signals)
	signal.Notify(make(chan os.Signal, 1), syscall.SIGPIPE)
	if !signal.Ignored(syscall.SIGHUP) { // otherwise COMMAND must inherit the ignored signal
		signal.Notify(make(chan os.Signal, 1), syscall.SIGHUP)
	}
	if !slices.Contains(cfg.Commands, c.Args().First()) { // a program submits many jobs
		sizeForManyJobs(&r.Machines)
	}
	session, closeSession, err := openSession(c.Context, r, stderr)
	if err != nil {
		return err
	}
	defer closeSession()
	cfg.Run, cfg.Info = session.Run, session.Info
	q, err := slurm.Open(c.Context, cfg)
	if err != nil {
		return err
	}
	// env searches the child's PATH, which has zorilla's Slurm commands first. This process's PATH is
	// unchanged, so that sites use the real scheduler.
	cmd := exec.Command("/usr/bin/env", c.Args().Slice()...)
	cmd.Env = append(os.Environ(), slurm.Variable+"="+q.Dir(), "PATH="+q.Bin()+":"+os.Getenv("PATH"))
	cmd.Stdin, cmd.Stdout, cmd.Stderr = os.Stdin, stdout, stderr
	return cmp.Or(runWithQueue(q, cmd, signals, c.Bool("quiet")), q.Close())
}

// runWithQueue runs a command, and then waits for the jobs that it submitted.
func runWithQueue(q *slurm.Queue, cmd *exec.Cmd, signals <-chan os.Signal, quiet bool) error {
	if err := cmd.Start(); err != nil {
		return err
	}
	ended := make(chan error, 1)
	go func() { ended <- cmd.Wait() }()
	var interrupted time.Time
	for running := true; running; {
		select {
		case <-ended:
			running = false
		case s := <-signals: // the command decides whether it ends
			interrupted = time.Now()
			if s != os.Interrupt || !terminal.HaveTerminal() { // otherwise the terminal has signalled the command too
				cmd.Process.Signal(s) //nolint:errcheck // it has ended
			}
		}
	}
	status := cmd.ProcessState.ExitCode()
	if s, ok := cmd.ProcessState.Sys().(syscall.WaitStatus); ok && s.Signaled() {
		status = 128 + int(s.Signal())
	}
	// Only a recent Ctrl-C cancels the jobs. An interactive interpreter may have continued after an
	// earlier one.
	cancelled := time.Since(interrupted) < time.Minute
	left, done := q.Drain()
	if cancelled {
		q.CancelAll()
	} else if left > 0 && !quiet {
		q.Printf("waits for %d %s; Ctrl-C cancels", left, format.Plural(left, "job"))
	}
	for waiting := true; waiting; {
		select {
		case <-done:
			waiting = false
		case <-signals:
			q.CancelAll()
			waiting, cancelled = !cancelled, true
		}
	}
	if cancelled {
		status = record.ExitInterrupted
	}
	return statusOf(status)
}

// queueForShell starts this command again in the background, where it serves the queue until the session
// ends. It prints the export line that the background process returns.
func queueForShell(c *cli.Context, r workload.Request, cfg slurm.Config, stdout, stderr *os.File) error {
	session, err := launcher.Connect(c.Context, configOf(r))
	if skipped, ok := errors.AsType[*launcher.SessionSkippedError](err); ok {
		return usage(c.Command.HelpName, "without COMMAND, the sites must be in a running session, but session %s %s", skipped.Session, skipped.Reason)
	}
	if errors.Is(err, launcher.ErrNoSession) {
		return usage(c.Command.HelpName, `without COMMAND it needs a session that is up, and no sites of its own: type "zorilla up" first`)
	}
	if err != nil {
		return err
	}
	if os.Getenv(backgroundVariable) != "" {
		return serveQueue(c.Context, session, cfg, stdout)
	}
	self, err := os.Executable()
	if err != nil {
		return err
	}
	cmd := &exec.Cmd{Path: self, Args: os.Args, Env: append(os.Environ(), backgroundVariable+"=1"), SysProcAttr: daemon.Detached()}
	if info, err := stderr.Stat(); err == nil && info.Mode().IsRegular() || term.IsTerminal(int(stderr.Fd())) {
		cmd.Stderr = stderr // never a pipe, whose reader would wait for the background process
	}
	out, err := cmd.StdoutPipe()
	if err == nil {
		err = cmd.Start()
	}
	if err != nil {
		return err
	}
	line, _ := bufio.NewReader(out).ReadString(0) // a failure is reported through the exit status
	if !strings.HasPrefix(line, "export ") {
		return fmt.Errorf("the queue has not started: %s", cmp.Or(line, fmt.Sprint(cmd.Wait())))
	}
	_, err = fmt.Fprintln(stdout, strings.TrimSuffix(line, "\x00"))
	return err
}

// serveQueue writes the export line for the shell, or an error, to starter. It then serves the queue until
// the session ends.
func serveQueue(ctx context.Context, session *launcher.Session, cfg slurm.Config, starter io.Writer) error {
	_ = os.Unsetenv(backgroundVariable)
	signal.Ignore(syscall.SIGPIPE, syscall.SIGHUP)
	ctx, stop := signal.NotifyContext(ctx, os.Interrupt, syscall.SIGTERM)
	defer stop()
	cfg.Run, cfg.Info = session.Run, session.Info
	q, err := slurm.Open(ctx, cfg)
	if err != nil {
		fmt.Fprint(starter, err)
		return nil
	}
	fmt.Fprintf(starter, "export %s=%s PATH=%s:\"$PATH\"\x00", slurm.Variable, shellquote.Readable(q.Dir()), shellquote.Readable(q.Bin()))
	for tick := time.Tick(time.Second); ctx.Err() == nil; <-tick {
		if info, err := session.Info(ctx); info.Run != q.SessionRun() && !errors.Is(err, context.DeadlineExceeded) {
			break
		}
	}
	return q.Close()
}
