package binary

import (
	"context"
	"debug/buildinfo"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime/debug"
	"slices"
	"strings"

	"github.com/zorilla-grid/zorilla/launcher/sites"
)

// commandPackage is the package of the zorilla command, which can also be the pilot.
const commandPackage = modulePath + "/cmd/zorilla"

// installed returns an installed pilot or zorilla command for a platform.
func (f *Finder) installed(_ context.Context, platform string) (*Binary, error) {
	return firstInstalled(func(path string) (*Binary, error) { return accept(inspectFile(path, platform)) })
}

// firstInstalled returns the result of inspect for the first program that passes it. It tries
// zorilla-pilot and zorilla, next to this program and then on the PATH. It executes none of them.
func firstInstalled[T any](inspect func(path string) (T, error)) (result T, err error) {
	names := []string{LocalName, "zorilla"}
	if self, err := os.Executable(); err == nil {
		dir := filepath.Dir(self)
		names = slices.Insert(names, 0, filepath.Join(dir, LocalName), filepath.Join(dir, "zorilla"))
	}

	var errs []error
	for _, name := range names {
		path, err := exec.LookPath(name)
		if err != nil {
			continue
		}
		// Check the ownership only of files next to this program, which may be in a shared directory such
		// as /tmp. The PATH is trusted, because the user has chosen it.
		if filepath.IsAbs(name) {
			err = sites.CheckOwnership(path)
		}
		if err == nil {
			err = checkCompatible(path)
		}
		if err == nil {
			result, err = inspect(path)
		}
		if err == nil {
			return result, nil
		}
		errs = append(errs, fmt.Errorf("%s: %w", path, err))
	}

	if len(errs) == 0 {
		return result, errAbsent
	}
	return result, errors.Join(errs...)
}

// checkCompatible returns an error unless a file is one of Zorilla's programs, of the version that
// this program uses. A build that has not recorded its version is trusted.
func checkCompatible(path string) error {
	info, err := buildinfo.ReadFile(path)
	if err != nil {
		return err
	}
	if info.Path != pilotPackage && info.Path != commandPackage {
		return fmt.Errorf("the file is a different program, %s", info.Path)
	}
	own, _ := debug.ReadBuildInfo()
	ours := moduleVersion(own)
	theirs := moduleVersion(info)
	if ours != "" && theirs != "" && ours != theirs {
		return fmt.Errorf("the file has version %s of Zorilla, but this program uses %s", theirs, ours)
	}
	return nil
}

// moduleVersion returns the version of Zorilla in a build, as its main module or as a dependency. It is
// empty if no published source is known to match. Info may be nil.
func moduleVersion(info *debug.BuildInfo) string {
	if info == nil {
		return ""
	}
	for _, m := range append([]*debug.Module{&info.Main}, info.Deps...) {
		isRelease := m.Version != "(devel)" && !strings.Contains(m.Version, "+dirty")
		if m.Path == modulePath && m.Replace == nil && isRelease {
			return m.Version
		}
	}
	return ""
}
