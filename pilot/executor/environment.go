package executor

import (
	"context"
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"
	"sync"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/boot"
	"github.com/zorilla-grid/zorilla/pilot/executor/runtimes"
	"github.com/zorilla-grid/zorilla/pilot/host/loginenv"
	"github.com/zorilla-grid/zorilla/pilot/process"
)

// Environment holds the base environment of a pilot's workers: the variables that a command has when the
// user types it on this host. The variables never leave the host.
type Environment struct {
	shells       loginenv.Shells
	stop         context.CancelFunc
	ready        chan struct{} // closed when env and the other results are set
	env          []string
	err          error           // why env is unknown; no worker starts then
	beforeSetup  []string        // the environment in which the site's setup lines have started
	setup        []string        // the site's setup lines
	fromSetup    []string        // the variables that the site's setup lines have set, as K=V
	limits       []process.Limit // the resource limits of the login shell and the setup lines
	fromTerminal bool            // env comes from the user's terminal
	desktop      bool            // env comes from a terminal on this machine
	job          pilotJob        // the pilot's own batch job
	warnings     []string        // why env may differ from the user's login environment

	localesMu  sync.Mutex
	hasLocales bool
	locales    loginenv.Locales
}

// FindEnvironment starts to determine the environment, which workers wait for. inJob means that a
// scheduler has started this pilot.
//
// If rec has no setup commands, FindEnvironment returns immediately. Otherwise it runs them, and returns
// an error if one fails. A guest has a fixed environment, and runs no login shell.
func FindEnvironment(ctx context.Context, rec *boot.Record, inJob bool) (*Environment, error) {
	ctx, stop := context.WithCancel(ctx)
	s := &Environment{stop: stop, ready: make(chan struct{}), job: currentPilotJob()}
	if rec.Guest != nil {
		s.env = guestEnvironment()
		close(s.ready)
		return s, nil
	}

	hasTerminal := loginenv.FromTerminal()
	base := environ()
	s.fromTerminal = hasTerminal
	s.desktop = hasTerminal && !inJob
	if s.desktop && len(rec.Setup) == 0 {
		s.env = base
		close(s.ready)
		return s, nil
	}

	// Processes that the shell's startup files leave running must end with the pilot.
	if err := process.AdoptOrphans(); err != nil {
		return nil, err
	}

	find := func() {
		defer close(s.ready)
		s.env = base
		if s.desktop || rec.Container {
			return
		}

		asking, cancel := WithPatience(ctx, Patience(rec), "your login shell")
		defer cancel()
		login, err := s.shells.Environment(asking, base)
		if err != nil && asking.Err() != nil {
			s.err = err
			return
		}
		if err != nil {
			s.warnings = []string{wire.Text(fmt.Sprintf("cannot read the login environment, so variables and modules may be missing: %v", err))}
		}
		if hasTerminal {
			// Add the shell functions of the login environment, such as module, because the shells between
			// the terminal and the pilot drop them.
			s.env = append(slices.Clone(base), slices.DeleteFunc(login.Env, func(kv string) bool { return !strings.HasPrefix(kv, "BASH_FUNC_") })...)
			return
		}

		s.env = login.Env
		if inJob { // a cluster's profile restricts memory and processes to protect the login node
			maps.DeleteFunc(login.Limits, func(resource int, l loginenv.Limit) bool {
				return process.Limit{Resource: resource, Soft: l.Soft}.Restricts()
			})
		}
		s.addLimits(login.Limits, "your profile")
	}

	if len(rec.Setup) == 0 {
		go find() // End waits for it
		return s, nil
	}

	find()
	if s.err != nil {
		s.End()
		return nil, s.err
	}

	setup, err := s.shells.Setup(ctx, s.env, rec.Setup)
	if err != nil {
		s.End()
		return nil, boot.SetupFailed(rec.SetupAt, err)
	}

	s.setup = rec.Setup
	s.beforeSetup = s.env
	s.fromSetup = slices.DeleteFunc(slices.Clone(setup.Env), func(kv string) bool { return slices.Contains(s.env, kv) })
	s.env = setup.Env
	s.addLimits(setup.Limits, "the site's setup")
	return s, nil
}

// withoutStale removes the variables of [wire.Program].Stale from env, unless they belong to the host or the site's setup.
func (e *Environment) withoutStale(env, stale []string) []string {
	if !e.fromTerminal {
		return env
	}
	return slices.DeleteFunc(env, func(kv string) bool {
		name, _, _ := strings.Cut(kv, "=")
		if !slices.Contains(stale, name) {
			return false
		}
		return !slices.Contains(e.fromSetup, kv) && !loginenv.SetupNames(e.setup, name)
	})
}

// addLimits applies a shell's resource limits (ulimit) to workers, and warns about a limit that is too low to apply.
// The argument source names the origin of the limits in that warning.
func (e *Environment) addLimits(shell loginenv.Limits, source string) {
	tooLow := false
	for resource, l := range shell {
		if limit := (process.Limit{Resource: resource, Soft: l.Soft}); limit.Allowed() {
			e.limits = append(e.limits, limit)
		} else {
			tooLow = true
		}
	}

	if tooLow {
		e.warnings = append(e.warnings, hint.Add("workers do not get the ulimit -v, -d or -u of "+source+", because zorilla's own processes need more",
			"move that ulimit into the command, or limit memory with --memory SIZE"))
	}
}

// End cancels the search for the environment and waits for the user's shells, which may still be busy.
func (e *Environment) End() {
	e.stop()
	<-e.ready
	e.shells.Wait()
}

// get returns the workers' base environment, and waits until it has been determined.
func (e *Environment) get(ctx context.Context) ([]string, error) {
	select {
	case <-e.ready:
		return slices.Clone(e.env), e.err
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// ReportSlowLogin tells the user if the login shell is slow. It returns when the environment is known, or ctx ends.
func (e *Executor) ReportSlowLogin(ctx context.Context) {
	defer e.reportIfSlow(wire.LimitLoginWait)()
	e.Environment.get(ctx) //nolint:errcheck // the workers report it
}

// awaitEnvironment waits for the login environment, so that later stages can read it without a context.
func awaitEnvironment(ctx context.Context, _ workerSettings, l *launch) (func(), error) {
	_, err := l.x.Environment.get(ctx)
	return nil, err
}

// Check waits for the environment, and returns an error if one of the programs is not on its PATH.
func (e *Environment) Check(ctx context.Context, programs []string) error {
	if len(programs) == 0 {
		return nil
	}
	if _, err := e.get(ctx); err != nil {
		return err
	}
	for _, name := range programs {
		if _, err := runtimes.FindProgram(name, e.getenv("PATH")); err != nil {
			return boot.MissingProgram(name, e.shells.ModuleWith(ctx, e.env, name))
		}
	}
	return nil
}

// getenv waits for the environment and returns the value of a variable.
func (e *Environment) getenv(name string) string {
	<-e.ready
	return valueOf(e.env, name)
}

// isSetUp reports whether the site's setup has chosen the value of a variable. The login environment must have been loaded.
func (e *Environment) isSetUp(name string) bool {
	return valueOf(e.fromSetup, name) != "" || loginenv.SetupNames(e.setup, name)
}

// valueOf returns the last value of the variable name in env.
func valueOf(env []string, name string) (value string) {
	for _, kv := range env {
		if v, ok := strings.CutPrefix(kv, name+"="); ok {
			value = v
		}
	}
	return value
}

// environ returns this process's environment without the variables that are meant only for this process:
// those of the scheduler's job, and those of a process manager such as mpirun. A worker that inherited the
// latter would contact the process manager in place of the pilot.
func environ() []string {
	return slices.DeleteFunc(mergeEnv(os.Environ()), func(kv string) bool {
		return slices.ContainsFunc([]string{"GAT_", "PMI_", "PMI2_", "PMIX_", "OMPI_COMM_WORLD_", "MPI_LOCALRANKID=", "PALS_"}, func(own string) bool {
			return strings.HasPrefix(kv, own)
		})
	})
}

// guestEnvironment returns the base environment of a guest's workers. It has none of the owner's variables, except
// those that [Executor.secrets] needs. A sandboxed worker does not get them.
func guestEnvironment() []string {
	env := []string{defaultPath, "LANG=C.UTF-8", "USER=guest", "LOGNAME=guest", "SHELL=/bin/sh"}
	for _, name := range []string{"HOME", "XDG_STATE_HOME"} {
		if value := os.Getenv(name); value != "" {
			env = append(env, name+"="+value)
		}
	}
	return env
}
