package main

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"os/signal"
	"slices"
	"sync"
	"syscall"

	"github.com/urfave/cli/v3"

	"github.com/zorilla-grid/zorilla/cmd/zorilla/internal/terminal"
	"github.com/zorilla-grid/zorilla/launcher/format"
	"github.com/zorilla-grid/zorilla/launcher/provision/host"
	"github.com/zorilla-grid/zorilla/launcher/python"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/software"
	"github.com/zorilla-grid/zorilla/launcher/workload"
)

// poolCommand returns the hidden command that Zorilla's Python package starts to run the calls submitted
// to an Executor. Its arguments are the command line of a worker.
func poolCommand(stdout, stderr *os.File) *cli.Command {
	var r workload.Request
	flags := slices.Concat(jobFlags(&r).without("name"), viewFlags(&r).without("ui"), machineFlags(&r).only("idle"))
	return &cli.Command{
		Name:   "__pool",
		Hidden: true,
		Flags: flags.definitions(
			&cli.StringFlag{Name: "python", Usage: "the `PROGRAM` that the pool runs in"},
			&cli.StringFlag{Name: "main", Usage: "the main `SCRIPT` of the program"},
			&cli.BoolFlag{Name: "trust-workers", Usage: "load results from sandboxed workers"}),
		Action: func(ctx context.Context, c *cli.Command) error {
			r.Spec.Command = c.Args().Slice()
			sizes := machineFlags(&r).only("workers", "cores", "gpus", "memory", "disk", "walltime")
			if err := cmp.Or(flags.apply(c), sizes.apply(c)); err != nil {
				return err
			}
			r.Spec.Walltime = 0 // here --walltime applies to the pilots, not to the workers
			return servePool(ctx, c, r, stdout, stderr)
		},
	}
}

func servePool(ctx context.Context, c *cli.Command, r workload.Request, stdout, stderr *os.File) error {
	// Catch and discard the signals that the parent Python process handles.
	signal.Notify(make(chan os.Signal, 1), os.Interrupt, syscall.SIGHUP, syscall.SIGPIPE)
	serving, stop := signal.NotifyContext(ctx, syscall.SIGTERM)
	defer stop()

	sizeForManyJobs(&r.Machines)
	session, closeSession, err := openSession(ctx, r, host.Placement{}, stderr)
	if err != nil {
		return err
	}
	defer closeSession()

	info, err := session.Info(serving)
	if err != nil {
		return err
	}

	// Install no packages, because local workers run in the Python program's own environment. With --with,
	// that environment must be a layer, so that it stays first on the PATH.
	noPackages := r.Spec.Packages == "" && len(r.Spec.With) == 0
	if !info.Remote && !r.Spec.WantsGuests() && noPackages {
		r.Spec.Packages = software.None
	}

	pool := &python.Pool{
		Session:      session,
		Spec:         r.Spec,
		Python:       c.String("python"),
		Main:         c.String("main"),
		TrustWorkers: c.Bool("trust-workers"),
		Events:       poolPrinter(c, stderr, info.Name == info.Run),
	}
	return pool.Serve(serving, os.Stdin, stdout)
}

// poolPrinter returns an event handler for the jobs of a Python Executor. It prints the events that matter
// to the user, without repeats. With ownSession it omits events about sites, which the Executor's own
// session already prints.
func poolPrinter(c *cli.Command, stderr *os.File, ownSession bool) func(record.Event) {
	printer := terminal.NewPrinter(terminal.NewScreen(stderr, stderr, false), terminal.PrinterOptions{Quiet: c.Bool("quiet")})
	var mu sync.Mutex
	var reported format.Once

	return func(e record.Event) {
		mu.Lock()
		defer mu.Unlock()
		show := false
		switch d := e.Data.(type) {
		case record.RunStarted:
			show = d.Inputs != "" && reported.First("inputs")
			e.Data = record.Noted{Text: "pool: " + d.Inputs, Hints: d.Hints}
		case record.SiteChanged:
			show = !ownSession
		case record.Noted:
			show = d.Site == "" && reported.First(format.WithHints(d.Text, d.Hints))
		case record.Warned:
			aboutPilot := d.Code == record.WarnPilotExcluded || d.Code == record.WarnEmulated
			concernsPool := !ownSession || d.Site == "" || aboutPilot
			show = concernsPool && reported.First(format.WithHints(d.Text, d.Hints))
		case record.PackagesFound, record.ImageFound, record.Sandboxed:
			show = reported.First(fmt.Sprint(d))
		}

		if show {
			printer.Event(e)
		}
	}
}
