package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"sync"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/zorilla-grid/zorilla/cmd/zorilla/terminal"
	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/launcher/control"
	"github.com/zorilla-grid/zorilla/launcher/daemon"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/runner"
	"github.com/zorilla-grid/zorilla/launcher/workload"
)

// ofTheSession are the flags of run that describe machines. A session that is up has its own.
var ofTheSession = []string{"sites", "site", "max-cost", "upload-limit", "lease", "pilot"}

// machineFlags say which machines a session gets, and how many.
func machineFlags() []cli.Flag {
	return slices.Concat([]cli.Flag{
		&cli.StringFlag{Name: "sites", Usage: "the sites are in `FILE`", DefaultText: "as for run"},
		&cli.IntFlag{Name: "workers", Aliases: []string{"n"}, Value: 1, Usage: "ask queues and clouds for room for `N` workers"},
		&cli.StringFlag{Name: "memory", Usage: "ask for `SIZE` of memory for each worker, such as 4GB"},
		&cli.StringFlag{Name: "walltime", Usage: "ask queues for `TIME` at a time, unless a run needs more", DefaultText: "1h"},
		&cli.StringFlag{Name: "idle", Usage: "a pilot leaves after `TIME` without work, and comes again when there is some", DefaultText: "10m"},
	}, flagsNamed(jobFlags(), "cores", "gpus", "disk"), flagsNamed(jobFlags(), ofTheSession[1:]...))
}

// sessionFlags are for commands that run many jobs: in the session that is up, or in one of their own.
func sessionFlags() []cli.Flag {
	return append(flagsNamed(jobFlags(), "in", "new"), machineFlags()...)
}

func flagsNamed(flags []cli.Flag, names ...string) []cli.Flag {
	return slices.DeleteFunc(flags, func(f cli.Flag) bool { return !slices.Contains(names, f.Names()[0]) })
}

// machinesWanted reads [machineFlags]. All its errors are the user's.
func machinesWanted(c *cli.Context) (opts runner.Config, err error) {
	size := workload.Job{Workers: c.Int("workers"), Cores: c.Int("cores"), GPUs: c.Int("gpus")}
	if err = cmp.Or(noEmptyFlags(c), readSize(c, &size)); err == nil {
		opts, err = optionsOf(c)
	}
	if err == nil {
		opts.Idle, err = timeFlag(c, "idle", time.Second)
	}
	if err == nil {
		opts.Sites, opts.Backends, err = chosenSites(c.String("sites"), c.StringSlice("site"))
	}
	if err != nil {
		err = &usageError{err, ""}
	}
	opts.Size = runner.Size{
		Workers:  size.Workers,
		Cores:    size.Cores,
		GPUs:     size.GPUs,
		Memory:   size.Memory,
		Disk:     size.Disk,
		Walltime: size.Walltime,
	}
	return opts, err
}

// A runningSession is one in the background, with its state at the start of this command.
type runningSession struct {
	*daemon.Client
	info runner.Info
}

// chosenSession returns the session that a command line means; nil when it takes machines of its own.
func chosenSession(c *cli.Context) (*runningSession, error) {
	if !c.IsSet("in") && (c.IsSet("site") || c.IsSet("sites")) || c.Bool("new") && (!c.IsSet("in") || c.Context.Value(againKey{}) != nil) {
		return nil, nil
	}
	if c.Bool("new") {
		return nil, usage("", "--in and --new exclude each other")
	}
	client, err := daemon.Find("", c.String("in"))
	if errors.Is(err, daemon.ErrNone) && !c.IsSet("in") {
		return nil, nil
	} else if err != nil {
		return nil, usage("", "%w; --in NAME chooses a session, --new takes other machines", err)
	}
	if i := slices.IndexFunc(ofTheSession, c.IsSet); i >= 0 {
		return nil, usage("", "session %s has its own --%s; leave that out, or take other machines with --new", client.Name, ofTheSession[i])
	}
	info, err := client.Info(c.Context)
	if err != nil {
		return nil, fmt.Errorf("%w; --new takes other machines", err)
	}
	return &runningSession{client, info}, nil
}

// adoptSizes gives a job the sizes of the session that it does not name itself, and returns what to tell of it.
func adoptSizes(c *cli.Context, info runner.Info, job *workload.Job) string {
	text := fmt.Sprintf("in session %s", info.Name)
	if job.Script == nil && !c.IsSet("cores") && info.Cores > 0 {
		job.Cores = info.Cores
		text += fmt.Sprintf(", with its --cores %d", job.Cores)
	}
	if job.Script == nil && !c.IsSet("gpus") && info.GPUs > 0 {
		job.GPUs = info.GPUs
		text += fmt.Sprintf(", with its --gpus %d", job.GPUs)
	}
	return text + "; --new takes other machines"
}

// redial logs in again, beside the command's work, to the sites that need the user for it.
func (s *runningSession) redial(ask gat.Asker, say func(string, ...any)) (stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	var wg sync.WaitGroup
	if slices.ContainsFunc(s.info.Sites, func(c record.SiteChanged) bool { return c.State == record.SiteDetached }) && terminal.HaveTerminal() {
		wg.Go(func() {
			state, err := openState()
			if err != nil {
				return
			}
			launcher, err := control.OpenRun(state, s.info.Run)
			if err == nil {
				err = launcher.Redial(ctx, ask)
			}
			if err != nil && ctx.Err() == nil {
				say("%v; \"zorilla attach %s\" tries again", err, s.info.Run)
			}
		})
	}
	return func() { cancel(); wg.Wait() }
}

// A jobSession runs the jobs of one command.
type jobSession struct {
	Run   func(context.Context, workload.Job, runner.Options, runner.Stopper) runner.Result
	Info  func(context.Context) (runner.Info, error)
	Close func() // ends a session of the command's own
}

// sessionFor returns the session that [sessionFlags] mean: the one that is up, or a new one in this
// process. What happens at the sites of a new one is told on stderr.
func sessionFor(c *cli.Context, stderr *os.File) (*jobSession, error) {
	in, err := chosenSession(c)
	if err != nil {
		return nil, err
	}
	screen := terminal.NewScreen(stderr, stderr, false)
	asker := terminal.NewAsker(screen)
	if in != nil {
		if !c.Bool("quiet") {
			screen.Say("in session %s, with %s", in.Name, slotsText(in.info))
		}
		return &jobSession{in.Run, in.Info, in.redial(asker.Ask, screen.Say)}, nil
	}
	opts, err := machinesWanted(c)
	if err != nil {
		return nil, err
	}
	opts.Ask = asker.Ask
	opts.Events = terminal.NewPrinter(screen, terminal.PrinterOptions{Quiet: c.Bool("quiet"), Verbose: c.Bool("verbose")}).Event
	s, err := runner.Up(context.WithoutCancel(c.Context), opts)
	if err != nil {
		return nil, err
	}
	return &jobSession{
		Run:  s.RunJob,
		Info: func(context.Context) (runner.Info, error) { return s.Info(), nil },
		Close: func() {
			asker.Close()
			tellLeftovers(screen, s.Down(false))
		},
	}, nil
}
