package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/zorilla-grid/zorilla/launcher/daemon"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/runner"
	"github.com/zorilla-grid/zorilla/launcher/workload"
)

// errTaken says that another terminal was quicker to take a run over.
var errTaken = errors.New("another launcher has taken the run over")

// takeOver makes this process the launcher of a sweep whose launcher was killed. It reads the
// sites from the sweep's command again, as rerun does.
func takeOver(c *cli.Context, state *record.State, info record.RunInfo, stdout, stderr *os.File) error {
	record, err := runner.ReadSweep(info)
	if err != nil {
		return &usageError{err, ""}
	}
	a := &again{run: info.Begun.Run, record: record, attach: c}
	if info.Session != "" {
		if a.session, err = killedSession(state, info.Session); err != nil {
			if finishedMeanwhile(a.run) {
				return errTaken
			}
			return usage("", "the session of run %s: %w", a.run, err)
		}
	}
	if err := os.Chdir(record.Dir); err != nil {
		return &usageError{fmt.Errorf("the directory that the sweep was started in: %w", err), ""}
	}
	a.saved = runner.ReadSavedJob(info)
	ctx := context.WithValue(c.Context, againKey{}, a)
	err = newApp(stdout, stderr).RunContext(ctx, slices.Concat([]string{"zorilla"}, record.Flags, []string{"--new", "--"}, record.Command))
	if a.session != nil && !errors.Is(err, errTaken) {
		afterKilledSession(state, info, stderr)
	}
	return err
}

// takeOverInTurn is takeOver that waits while another sweep of the same session has a launcher.
func takeOverInTurn(c *cli.Context, state *record.State, info record.RunInfo, stdout, stderr *os.File) error {
	held := func() bool {
		of, err := state.Run(info.Session)
		return err == nil && of.Running
	}
	for waits := 0; record.Resumable(info); waits++ {
		if !held() {
			if err := takeOver(c, state, info, stdout, stderr); !errors.Is(err, errTaken) || !held() {
				return err
			}
		}
		if waits == 1 { // until then the other terminal may have been after the same sweep
			fmt.Fprintf(stderr, "zorilla: another sweep of the same session is being brought home; run %s goes on, and follows then\n", info.Begun.Run)
		}
		time.Sleep(time.Second)
		var err error
		if info, err = state.Run(info.Begun.Run); err != nil {
			return err
		}
	}
	return errTaken
}

// readSessionCommand parses the command of a killed session again, in the directory where it was
// typed, and calls read with its flags.
func readSessionCommand(state *record.State, run string, read cli.ActionFunc) error {
	info, err := state.Run(run)
	if err != nil {
		return err
	}
	keys, err := record.ReadKeys(info.Path)
	if err == nil {
		err = os.Chdir(info.Dir)
	}
	if err != nil {
		return err
	}
	app := newApp(os.Stderr, os.Stderr)
	app.Command("up").Action = read
	return app.Run(keys.Command)
}

// killedSession returns the options of a killed session.
func killedSession(state *record.State, run string) (*runner.Config, error) {
	var opts runner.Config
	err := readSessionCommand(state, run, func(c *cli.Context) (err error) {
		if opts, err = machinesWanted(c); err == nil && opts.Pilot != "" {
			opts.Pilot, err = filepath.Abs(opts.Pilot)
		}
		return err
	})
	opts.Killed = run
	return &opts, err
}

// machinesOfKilledSession returns the flags that give the rerun of a sweep machines of its own, at
// the sites of its killed session. There are none unless that session still has sweeps to take
// over, and the command names no machines.
func machinesOfKilledSession(c *cli.Context, state *record.State, sweep record.RunInfo) (flags []string, err error) {
	of, err := state.Run(sweep.Session)
	if err != nil || !record.Resumable(of) || slices.ContainsFunc([]string{"in", "new", "site", "sites"}, c.IsSet) {
		return nil, nil
	}
	flags = []string{"--new"}
	err = readSessionCommand(state, sweep.Session, func(up *cli.Context) error {
		for _, site := range up.StringSlice("site") {
			flags = append(flags, "--site="+site)
		}
		for _, name := range []string{"sites", "pilot", "lease", "upload-limit"} {
			value := up.String(name)
			if value != "" && (name == "sites" || name == "pilot") && !filepath.IsAbs(value) {
				value = filepath.Join(of.Dir, value)
			}
			if value != "" {
				flags = append(flags, "--"+name+"="+value)
			}
		}
		return nil
	})
	return flags, err
}

// inKilledSession gives a sweep that is taken over the sites and sizes of its session.
func inKilledSession(c *cli.Context, of *runner.Config, job *workload.Job, opts *runner.Config) {
	opts.Killed, opts.Sites, opts.Backends = of.Killed, of.Sites, of.Backends
	opts.Size = of.Size
	opts.Lease, opts.Pilot, opts.UploadLimit = of.Lease, of.Pilot, of.UploadLimit
	adoptSizes(c, runner.Info{Cores: of.Size.Cores, GPUs: of.Size.GPUs}, job)
}

// afterKilledSession tells of the other sweeps of a sweep's session, or frees its name after the last one.
func afterKilledSession(state *record.State, sweep record.RunInfo, stderr *os.File) {
	of, err := state.Run(sweep.Session)
	if err != nil {
		return
	}
	for _, other := range record.WaitingSites(of) {
		if other != sweep.Begun.Run {
			fmt.Fprintf(stderr, "zorilla: run %s of the same session: %s\n", other, goesOnAlone(other, sweep.Session))
		}
	}
	if client, err := daemon.Find("", of.Name); of.Ended && errors.Is(err, daemon.ErrDead) && client.Forget() == nil {
		fmt.Fprintf(stderr, "zorilla: session %s has ended\n", of.Name)
	}
}

// viewOf returns the command whose flags say what is told of a run: attach, if that has taken it over.
func viewOf(c *cli.Context) *cli.Context {
	if a, ok := c.Context.Value(againKey{}).(*again); ok && a.attach != nil {
		return a.attach
	}
	return c
}

// goesOnAlone says what can be done with a sweep that has no launcher.
func goesOnAlone(run, session string) string {
	return fmt.Sprintf(`its sites go on without a launcher; "zorilla attach %s" brings the results, "zorilla gc %s" discards them`, run, session)
}

// sweepsAlone says the same of each sweep of a run, which may be a session.
func sweepsAlone(run record.RunInfo) (lines []string) {
	for _, sweep := range record.WaitingSites(run) {
		lines = append(lines, goesOnAlone(sweep, run.Owner()))
	}
	return lines
}

// finishedMeanwhile reports whether a run that this command set out to take over needs no launcher any more.
func finishedMeanwhile(run string) bool {
	state, err := openState()
	if err != nil {
		return false
	}
	info, err := state.Run(run)
	return err == nil && !record.Resumable(info)
}

// notFinished tells why a run that was to be taken over is left to its sites.
func notFinished(r runner.Result, say func(string, ...any)) error {
	if errors.Is(r.Err, record.ErrRunning) || errors.Is(r.Err, record.ErrOutInUse) || r.Err != nil && finishedMeanwhile(r.Run) {
		return errTaken
	}
	if r.Err != nil {
		say("%v", r.Err)
	}
	say("run %s: %s", r.Run, goesOnAlone(r.Run, r.Session))
	return statusOf(r.Exit)
}
