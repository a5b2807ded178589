package install

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/zorilla-grid/zorilla/staging/disk"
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
	for _, name := range []string{treeName, cacheName, tempName} {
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
	if err := disk.Remove(filepath.Join(p.path, tempName)); err != nil {
		return err
	}
	return p.finish(r, files, more)
}
