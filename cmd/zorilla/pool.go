package main

import (
	"fmt"
	"os"
	"os/signal"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"

	"github.com/urfave/cli/v2"

	"github.com/zorilla-grid/zorilla/cmd/zorilla/terminal"
	"github.com/zorilla-grid/zorilla/launcher/format"
	"github.com/zorilla-grid/zorilla/launcher/provision"
	"github.com/zorilla-grid/zorilla/launcher/python"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/runner"
	"github.com/zorilla-grid/zorilla/launcher/workload"
	"github.com/zorilla-grid/zorilla/launcher/workload/jobscript"
	"github.com/zorilla-grid/zorilla/launcher/workload/packages"
)

// poolCommand is the process behind an Executor of the Python package. Its arguments are the command
// of a worker.
func poolCommand(stdout, stderr *os.File) *cli.Command {
	return &cli.Command{
		Name:   "__pool",
		Hidden: true,
		Flags: slices.Concat(jobFlags(), viewFlags(), flagsNamed(machineFlags(), "idle"),
			[]cli.Flag{&cli.StringFlag{Name: "python", Usage: "the `PROGRAM` that the pool runs in"}}),
		Action: func(c *cli.Context) error { return servePool(c, stdout, stderr) },
	}
}

func servePool(c *cli.Context, stdout, stderr *os.File) error {
	signal.Notify(make(chan os.Signal, 1), os.Interrupt, syscall.SIGHUP, syscall.SIGPIPE) // Python decides what they mean
	ctx, stop := signal.NotifyContext(c.Context, syscall.SIGTERM)
	defer stop()
	if err := askAsForSweep(c); err != nil {
		return err
	}
	session, err := sessionFor(c, stderr)
	if err != nil {
		return err
	}
	defer session.Close()
	info, err := session.Info(ctx)
	if err != nil {
		return err
	}
	if !info.Remote && !c.IsSet("packages") { // workers run in the pool's own environment
		if err := c.Set("packages", packages.None); err != nil {
			return err
		}
	}
	pool := &python.Pool{Run: session.Run, Info: session.Info, Events: poolPrinter(c, stderr, info.Name == info.Run),
		Job: func(env []string) (workload.Job, error) { return poolJob(c, info, env) }}
	return pool.Serve(ctx, os.Stdin, stdout)
}

// askAsForSweep has a session of the command's own ask queues for as many workers as a sweep does,
// unless the user has given a number.
func askAsForSweep(c *cli.Context) error {
	if list, _, err := chosenSites(c.String("sites"), c.StringSlice("site")); err == nil && !list[0].Unnamed && !c.IsSet("workers") {
		return c.Set("workers", strconv.Itoa(max(1, provision.MaxElasticCores/max(1, c.Int("cores")))))
	}
	return nil
}

// poolJob returns the job of a pool's workers. Set are the variables that the Python program has set.
func poolJob(c *cli.Context, info runner.Info, set []string) (workload.Job, error) {
	job, _, err := jobOf(c, nil)
	if err != nil {
		return job, err
	}
	adoptSizes(c, info, &job)
	job.App, job.Walltime = "python3", 0 // the worker looks for the right version; the time is that of pilots
	env := []string{"OMP_NUM_THREADS=" + strconv.Itoa(max(1, job.Cores))}
	if dir, name := filepath.Split(c.String("python")); !info.Remote && job.Packages == nil {
		job.App, env = name, append(env, "PATH="+dir+string(os.PathListSeparator)+os.Getenv("PATH"))
	}
	for _, kv := range set {
		name, value, _ := strings.Cut(kv, "=")
		// Libraries set variables to their own files, which other sites do not have there.
		if !jobscript.OfHost(name) && (!info.Remote || !jobscript.IsSecret(name, value) && !filepath.IsAbs(value)) {
			env = append(env, kv)
		}
	}
	job.Env = append(env, job.Env...)
	job.Unsent = unsentVariables(&job, append(os.Environ(), set...))
	return job, nil
}

// poolPrinter shows what the user of a pool wants to know of its jobs, each thing once. A session of
// the pool's own tells of its sites itself.
func poolPrinter(c *cli.Context, stderr *os.File, ownSession bool) func(record.Event) {
	printer := terminal.NewPrinter(terminal.NewScreen(stderr, stderr, false), terminal.PrinterOptions{Quiet: c.Bool("quiet")})
	var mu sync.Mutex
	var told format.Once
	return func(e record.Event) {
		mu.Lock()
		defer mu.Unlock()
		show := false
		switch d := e.Data.(type) {
		case record.RunStarted:
			e.Data, show = record.Noted{Text: "the pool " + d.Takes}, d.Takes != "" && told.First("takes")
		case record.SiteChanged:
			show = !ownSession
		case record.Noted:
			show = d.Site == "" && told.First(d.Text)
		case record.Warned:
			show = (!ownSession || d.Site == "" || d.Code == record.WarnPilotShunned) && told.First(d.Text)
		case record.PackagesFound:
			show = told.First(fmt.Sprint(d))
		}
		if show {
			printer.Event(e)
		}
	}
}
