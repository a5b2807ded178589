package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"runtime"
	"slices"
	"syscall"
	"time"

	"github.com/urfave/cli/v3"
	"golang.org/x/term"

	"github.com/zorilla-grid/zorilla/cmd/zorilla/internal/background"
	"github.com/zorilla-grid/zorilla/cmd/zorilla/internal/terminal"
	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/gat/x/shellquote"
	"github.com/zorilla-grid/zorilla/launcher/format"
	"github.com/zorilla-grid/zorilla/launcher/frontend"
	"github.com/zorilla-grid/zorilla/launcher/provision"
	"github.com/zorilla-grid/zorilla/launcher/provision/host"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/slurm"
	"github.com/zorilla-grid/zorilla/launcher/slurm/commands"
	"github.com/zorilla-grid/zorilla/launcher/workload"
)

const slurmHelp = `Runs COMMAND on this machine, with Zorilla's own sbatch, squeue, sacct, scancel, srun,
scontrol, sinfo, sacctmgr and sshare first on its PATH. The jobs that it submits run in your
session, or else at the sites that the flags select. After COMMAND has ended, zorilla waits
for its jobs. This machine must stay on until then.

Without COMMAND, it prints a line that gives your shell these commands for as long as the
session is up.

Jobs can return scripts and programs into your project, so this command trusts the sites
with this machine. For details, run "zorilla help workflows".

Examples:
   zorilla slurm snakemake --executor slurm -j 200
   zorilla slurm --site lab python app.py -m hydra/launcher=submitit_slurm
   zorilla slurm --share 54321 python parsl_app.py
   zorilla slurm sacct
   eval "$(zorilla slurm)"

Exit status: that of COMMAND; 2 for a mistake in the command; 3 if no site is usable; 130
if interrupted, which cancels all its jobs.`

func slurmCommand(stdout, stderr *os.File) *cli.Command {
	var r workload.Request
	var cfg slurm.Config
	flags := slices.Concat(sessionFlags(&r), boundFlags{
		bindName(&cfg.Root, &cli.StringFlag{Name: "dir", Category: groupFiles, Usage: "use `DIR` as the project", DefaultText: "the current one"}),
		bindList(&cfg.Inputs, &cli.StringSliceFlag{Name: "input", Category: groupFiles, Usage: "give each host one read-only copy of `PATH` for all jobs"}),
		bindBool(&cfg.Link, &cli.BoolFlag{Name: "link", Category: groupFiles, Usage: "allow symbolic links where user namespaces are missing"}),
	}, jobFlags(&r).only("env", "share", "packages", "with", "build", "sandbox", "allow-network", "allow-shell", "bind", "guests", "trust-guests", "image", "entrypoint"), viewFlags(&r).only("quiet", "verbose"))
	return &cli.Command{
		Name:        "slurm",
		Usage:       "run a tool that submits Slurm jobs, such as Snakemake",
		UsageText:   "[flags] [COMMAND [ARG...]]",
		Description: slurmHelp,
		Flags:       flags.definitions(),
		Action: func(ctx context.Context, c *cli.Command) error {
			if err := flags.apply(c); err != nil {
				return err
			}
			cfg.Spec = r.Spec
			return runSlurm(ctx, c, r, cfg, stdout, stderr)
		},
	}
}

func runSlurm(ctx context.Context, c *cli.Command, r workload.Request, cfg slurm.Config, stdout, stderr *os.File) error {
	if runtime.GOOS == "windows" {
		return hint.Errorf(usage("", "zorilla slurm does not work on Windows, because hosts cannot provide Windows paths to jobs"), "run it in WSL")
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
		return queueForShell(ctx, c, r, cfg, stdout, stderr)
	}
	if _, err := exec.LookPath(c.Args().First()); err != nil && !slices.Contains(cfg.Commands, c.Args().First()) {
		return usage("", "%s: %w", c.Args().First(), errors.Unwrap(err))
	}

	signals := make(chan os.Signal, 2)
	signal.Notify(signals, os.Interrupt, syscall.SIGTERM)
	defer signal.Stop(signals)
	signal.Notify(make(chan os.Signal, 1), syscall.SIGPIPE)
	if !signal.Ignored(syscall.SIGHUP) { // if SIGHUP is ignored (nohup), leave it so, because COMMAND must inherit that
		signal.Notify(make(chan os.Signal, 1), syscall.SIGHUP)
	}

	// Unlike a single Slurm command, a program such as Snakemake may submit many jobs.
	if !slices.Contains(cfg.Commands, c.Args().First()) {
		sizeForManyJobs(&r.Machines)
	}
	r.Machines.Size.Workers = max(1, r.Machines.Size.Workers) // these jobs add no pilots, so a cloud must not ask about more

	// In a container or a virtual machine, the project can have any path.
	var placement host.Placement
	if cfg.Spec.Image == "" && !commands.NamesImage(c.Args().Slice()) {
		placement = host.Placement{Path: cfg.Root, Link: cfg.Link}
	}
	session, closeSession, err := openSession(ctx, r, placement, stderr)
	if err != nil {
		return err
	}
	defer closeSession()

	if err := awaitSite(ctx, session); err != nil {
		return err
	}
	q, err := openQueue(ctx, session, cfg)
	if err != nil {
		return err
	}

	// env searches the child's PATH, which has zorilla's Slurm commands first. This process's PATH is
	// unchanged, so that sites use the real scheduler.
	cmd := exec.Command("/usr/bin/env", c.Args().Slice()...)
	cmd.Env = append(os.Environ(), slurm.Variable+"="+q.Dir(), "PATH="+q.Bin()+":"+os.Getenv("PATH"))
	cmd.Stdin = os.Stdin
	cmd.Stdout = stdout
	cmd.Stderr = stderr
	return cmp.Or(runWithQueue(q, cmd, signals, c.Bool("quiet")), q.Close())
}

// awaitSite waits for a usable site, so that a workflow does not start if none of its jobs could run.
func awaitSite(ctx context.Context, session *frontend.Session) error {
	ctx, stop := signal.NotifyContext(ctx, os.Interrupt, syscall.SIGTERM)
	defer stop()

	err := session.AwaitSite(ctx)
	switch {
	case errors.Is(err, frontend.ErrSitesFailed):
		return statusOf(record.ExitSites) // the session has printed the reasons
	case err != nil:
		return statusOf(record.ExitInterrupted)
	}
	return nil
}

// openQueue opens the emulated Slurm queue of a session.
func openQueue(ctx context.Context, session *frontend.Session, cfg slurm.Config) (*slurm.Queue, error) {
	if info, err := session.Info(ctx); err == nil && !info.Remote && runtime.GOOS != "linux" {
		return nil, provision.ErrPlacementNeedsLinux
	}
	cfg.Run = session.Run
	cfg.Info = session.Info
	return slurm.Open(ctx, cfg)
}

// runWithQueue runs a command, and then waits for the jobs that it submitted.
func runWithQueue(q *slurm.Queue, cmd *exec.Cmd, signals <-chan os.Signal, quiet bool) error {
	if err := cmd.Start(); err != nil {
		return err
	}
	ended := make(chan struct{})
	go func() {
		_ = cmd.Wait() // the exit status is read from cmd.ProcessState
		close(ended)
	}()

	var interrupted time.Time
	for running := true; running; {
		select {
		case <-ended:
			running = false
		case s := <-signals: // pass the signal on and keep waiting; the command decides whether to exit
			interrupted = time.Now()
			// Do not forward a Ctrl-C from the terminal, which the command has already received.
			if s != os.Interrupt || !terminal.HaveTerminal() {
				cmd.Process.Signal(s) //nolint:errcheck // it fails only if the command has exited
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
		q.Printf("waiting for %d %s; press Ctrl-C to cancel", left, format.Plural(left, "job"))
	}

	for waiting := true; waiting; {
		select {
		case <-done:
			waiting = false
		case <-signals:
			q.CancelAll()
			waiting = !cancelled
			cancelled = true
		}
	}

	if cancelled {
		status = record.ExitInterrupted
	}
	return statusOf(status)
}

// queueForShell starts this command again in the background, where it serves the emulated Slurm queue
// until the session ends. It prints the export line with which the user's shell finds that queue.
func queueForShell(ctx context.Context, c *cli.Command, r workload.Request, cfg slurm.Config, stdout, stderr *os.File) error {
	parent, err := background.Connect[string](ctx)
	if err != nil {
		return err
	}
	if parent != nil {
		return serveQueue(ctx, c, r, cfg, parent)
	}

	if _, err := sessionForShell(ctx, c, r); err != nil {
		return err
	}
	state, err := openState()
	if err != nil {
		return err
	}

	cmd := background.Command{Args: os.Args}
	info, err := stderr.Stat()
	isFile := err == nil && info.Mode().IsRegular()
	if isFile || term.IsTerminal(int(stderr.Fd())) {
		cmd.Stderr = stderr // never a pipe, whose reader would wait for the background process
	}
	export, err := background.Start[string](ctx, state, cmd)
	if err != nil {
		return fmt.Errorf("cannot start the job queue in the background: %w", err)
	}
	_, err = fmt.Fprintln(stdout, export)
	return err
}

// sessionForShell returns the background session that gets the jobs of the user's shell.
func sessionForShell(ctx context.Context, c *cli.Command, r workload.Request) (*frontend.Session, error) {
	session, err := frontend.Connect(ctx, configOf(r))
	if skipped, ok := errors.AsType[*frontend.SessionSkippedError](err); ok {
		return nil, usage(c.FullName(), "without COMMAND, the sites must be in a running session, but session %s %s", skipped.Session, skipped.Reason)
	}
	if errors.Is(err, frontend.ErrNoSession) {
		return nil, hint.Errorf(usage("", "without COMMAND, zorilla slurm must use a running session"), "start one with zorilla up")
	}
	return session, err
}

// serveQueue runs in the background process. It opens the emulated Slurm queue, replies with the export line for
// the user's shell, and serves the queue until the session ends.
func serveQueue(ctx context.Context, c *cli.Command, r workload.Request, cfg slurm.Config, parent *background.Parent[string]) error {
	serving, stop := signal.NotifyContext(ctx, os.Interrupt, syscall.SIGTERM)
	defer stop()

	var q *slurm.Queue
	session, err := sessionForShell(ctx, c, r)
	if err == nil {
		q, err = openQueue(serving, session, cfg)
	}
	defer parent.Finish("", err)
	if err != nil {
		return nil //nolint:nilerr // the parent prints the error
	}
	parent.Detach(fmt.Sprintf(`export %s=%s PATH=%s:"$PATH"`, slurm.Variable, shellquote.Readable(q.Dir()), shellquote.Readable(q.Bin())))

	for tick := time.Tick(time.Second); serving.Err() == nil; <-tick {
		if info, err := session.Info(serving); info.Run != q.SessionRun() && !errors.Is(err, context.DeadlineExceeded) {
			break
		}
	}
	return q.Close()
}
