package executor

import (
	"context"
	"fmt"
	"os"
	"slices"
	"strings"

	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/boot"
	"github.com/zorilla-grid/zorilla/pilot/executor/runtimes"
	"github.com/zorilla-grid/zorilla/pilot/host/loginenv"
	"github.com/zorilla-grid/zorilla/pilot/process"
)

// terminal is the variable that says that this program was started from a terminal of this
// machine, directly or by a queueing system that hands the environment on: then it has the
// environment of the user's shell.
const terminal = "GAT_TERMINAL"

// Environment is what a pilot's workers start from: what a program has that the user
// types at this host. It never leaves the host.
type Environment struct {
	shells       loginenv.Shells
	stop         context.CancelFunc
	known        chan struct{} // closed when the fields below are set
	env          []string
	fromTerminal bool     // env comes from the user's terminal
	desktop      bool     // env comes from a terminal on this machine
	warnings     []string // why env may differ from the user's login environment
}

// FindEnvironment begins to find the environment, which a worker waits for. InJob says that
// a scheduler has started this pilot. Without lines of setup for the shell it returns at
// once. A line that fails is an error.
func FindEnvironment(ctx context.Context, rec *boot.Record, inJob bool) (*Environment, error) {
	ctx, stop := context.WithCancel(ctx)
	s := &Environment{stop: stop, known: make(chan struct{})}
	typed := os.Getenv(terminal) != ""
	base := environ()
	s.fromTerminal = typed
	s.desktop = typed && !inJob
	if s.desktop && len(rec.Setup) == 0 {
		s.env = base
		close(s.known)
		return s, nil
	}
	// What start files leave running ends with us.
	if err := process.AdoptOrphans(); err != nil {
		return nil, err
	}
	find := func() {
		defer close(s.known)
		s.env = base
		if s.desktop {
			return
		}
		env, err := s.shells.Environment(ctx, base)
		if err != nil {
			s.warnings = []string{wire.Text(fmt.Sprintf("it may lack what you have after logging in: %v", err))}
		}
		s.env = env
		if typed {
			// The shells between the terminal and us drop functions such as module.
			s.env = append(slices.Clone(base), slices.DeleteFunc(env, func(kv string) bool { return !strings.HasPrefix(kv, "BASH_FUNC_") })...)
		}
	}
	if len(rec.Setup) == 0 {
		go find() // it ends within some seconds
		return s, nil
	}
	find()
	env, err := s.shells.Setup(ctx, s.env, rec.Setup)
	if err != nil {
		s.End()
		return nil, boot.SetupFailed(rec.SetupAt, err)
	}
	s.env = env
	return s, nil
}

// End waits for the user's shells, which may be in the middle of something.
func (s *Environment) End() {
	s.stop()
	<-s.known
	s.shells.Wait()
}

// get waits for the environment.
func (s *Environment) get(ctx context.Context) ([]string, error) {
	select {
	case <-s.known:
		return slices.Clone(s.env), nil
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// Check waits for the environment, and finds out whether the programs that workers need are on
// its PATH.
func (s *Environment) Check(ctx context.Context, programs []string) error {
	if len(programs) == 0 {
		return nil
	}
	if _, err := s.get(ctx); err != nil {
		return err
	}
	for _, name := range programs {
		if _, err := runtimes.FindProgram(name, s.getenv("PATH")); err != nil {
			return boot.MissingProgram(name, s.shells.ModuleWith(ctx, s.env, name))
		}
	}
	return nil
}

// getenv looks a variable up.
func (s *Environment) getenv(name string) string {
	<-s.known
	return valueOf(s.env, name)
}

// valueOf returns the value of a variable; the last one counts.
func valueOf(env []string, name string) (value string) {
	for _, kv := range env {
		if v, ok := strings.CutPrefix(kv, name+"="); ok {
			value = v
		}
	}
	return value
}

// environ returns this process's environment without the variables that are for this process
// alone: those of a scheduler's job, and those of a launcher of parallel programs, to which a
// worker would talk in the pilot's place.
func environ() []string {
	return slices.DeleteFunc(os.Environ(), func(kv string) bool {
		return slices.ContainsFunc([]string{"GAT_", "PMI_", "PMI2_", "PMIX_", "OMPI_COMM_WORLD_", "MPI_LOCALRANKID=", "PALS_"}, func(own string) bool {
			return strings.HasPrefix(kv, own)
		})
	})
}
