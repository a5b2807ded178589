package install

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"
)

// Limits on an installation.
const (
	// MaxTime is the timeout for one installation.
	MaxTime = 30 * time.Minute
	// MinFreeBytes is the disk space in bytes that an installation must leave free.
	MinFreeBytes = 256 << 20
)

// A LackingError reports that a host lacks a prerequisite that the launcher can send.
type LackingError struct {
	What string // the name of the missing prerequisite, from [Step.Lacks]
	Err  error
}

func (e *LackingError) Error() string { return fmt.Sprintf("this host has no %s: %v", e.What, e.Err) }
func (e *LackingError) Unwrap() error { return e.Err }

// A Run runs one command to completion. If the command fails, the error includes its error output.
type Run func(ctx context.Context, argv, env []string) error

// Install installs the packages by running recipe r on the downloaded artifacts (such as wheels) in the
// directory files. Afterwards [Place.Ready] reports true, and other processes can use the packages too. If
// a step with a prerequisite fails, the error is a [*LackingError].
func (p *Place) Install(ctx context.Context, r *Recipe, files string, run Run) error {
	if err := p.begin(); err != nil {
		return err
	}
	for _, name := range []string{treeName, cacheName} {
		if err := os.Mkdir(filepath.Join(p.path, name), 0o700); err != nil {
			return fmt.Errorf("create the package directory: %w", err)
		}
	}
	for _, s := range r.Steps {
		err := run(ctx, p.expand(s.Argv, files), p.expand(s.Env, files))
		switch {
		case ctx.Err() != nil:
			return context.Cause(ctx)
		case err != nil && s.Lacks != "":
			return &LackingError{s.Lacks, err}
		case err != nil:
			return err
		}
	}
	more, err := p.activate(ctx, r, files, run)
	if err != nil {
		return err
	}
	return p.finish(r, files, more)
}

// activateScript is a shell script that saves the environment to $1, sources the scripts in directory $3, and
// saves the environment to $2.
const activateScript = `env -0 >"$1"; for script in "$3"/*.sh; do [ ! -f "$script" ] || . "$script"; done; env -0 >"$2"`

// activate returns the environment variables that the recipe's activation scripts set.
func (p *Place) activate(ctx context.Context, r *Recipe, files string, run Run) (more []string, err error) {
	if r.Activate == "" {
		return nil, nil
	}
	before, after := filepath.Join(files, ".before"), filepath.Join(files, ".after")
	if err := run(ctx, []string{"bash", "-c", activateScript, "bash", before, after, p.expand([]string{r.Activate}, files)[0]}, p.expand(r.Env, files)); err != nil {
		return nil, err
	}
	had, err := os.ReadFile(before)
	if err != nil {
		return nil, err
	}
	has, err := os.ReadFile(after)
	if err != nil {
		return nil, err
	}
	old := strings.Split(string(had), "\x00")
	for _, kv := range strings.Split(string(has), "\x00") {
		if name, _, ok := strings.Cut(kv, "="); ok && name != "_" && name != "SHLVL" && name != "PATH" && !slices.Contains(old, kv) {
			more = append(more, kv)
		}
	}
	return more, nil
}
