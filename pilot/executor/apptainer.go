package executor

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/enter"
	"github.com/zorilla-grid/zorilla/pilot/executor/runtimes"
	"github.com/zorilla-grid/zorilla/pilot/process/mountns"
)

// supplyApptainer returns the layer that gives the workers Apptainer, unless the host has it under the names that
// the command uses.
func (f *fallback) supplyApptainer(ctx context.Context) (layer, error) {
	needs := f.wanted.Needs
	if f.in.plan.IsSandboxed() {
		err := fmt.Errorf("%s cannot start a container inside a sandbox", needs.Apptainer[0])
		return f.without(ctx, hint.Errorf(err, "add --image IMAGE, and remove %s from the command", needs.Apptainer[0]))
	}

	i := slices.IndexFunc(needs.Apptainer, func(name string) bool {
		_, err := runtimes.FindProgram(name, valueOf(f.env, "PATH"))
		return err != nil
	})
	if i < 0 {
		return layer{}, nil
	}

	name := needs.Apptainer[i]
	if needs.Lenient && f.x.Environment.shells.ModuleWith(ctx, f.env, name) != "" {
		return layer{}, nil // the command probably loads that module
	}

	supplied, err := f.requestApptainer(ctx)
	if err == nil {
		return supplied, nil
	}
	return f.without(ctx, fmt.Errorf("no %s on the PATH, and the conda package apptainer cannot be used: %w", name, err))
}

// requestApptainer installs Apptainer from the launcher. That installation is not setuid, so it works only with
// user namespaces.
func (f *fallback) requestApptainer(ctx context.Context) (layer, error) {
	dir := f.workDir.Path()
	if err := enter.CheckBinds(ctx, mountns.Bind{Path: dir, Real: dir}); err != nil {
		return layer{}, hint.Errorf(err, "%s", f.x.apptainerHint(ctx, f.env, "if it has Podman or Docker, run the program with --image IMAGE"))
	}

	place, err := f.request(ctx, []string{wire.LacksApptainer})
	if err != nil {
		return layer{}, err
	}

	// To extract a SIF file, Apptainer runs itself without its variables, and then creates this directory.
	config := filepath.Join(f.x.home(), ".apptainer")
	if _, err := os.Lstat(config); errors.Is(err, fs.ErrNotExist) {
		f.x.apptainerConfig.Store(&config)
	}
	return layer{env: place.Env()}, nil
}

// removeApptainerConfig removes the empty directory that the supplied Apptainer may have created.
func (e *Executor) removeApptainerConfig() {
	if config := e.apptainerConfig.Load(); config != nil {
		_ = os.Remove(*config) // the directory may be absent, or the user may have stored files there
	}
}

// apptainerHint returns the hint for a host that has no Apptainer on the PATH of env. If the host has no module with
// Apptainer, the hint ends with the alternative.
func (e *Executor) apptainerHint(ctx context.Context, env []string, alternative string) string {
	for _, name := range []string{"apptainer", "singularity"} {
		if module := e.Environment.shells.ModuleWith(ctx, env, name); module != "" {
			return fmt.Sprintf("add --set '%s.setup=module load %s'", e.Site, module)
		}
	}
	return fmt.Sprintf("if the site has Apptainer, add --set '%s.setup=PATH=DIR:$PATH'; otherwise, %s", e.Site, alternative)
}
