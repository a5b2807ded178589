package packages

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"time"
)

// build builds a wheel from a package's source on this machine. It fails unless the wheel is pure Python,
// or the target platform accepts wheels built for this machine.
func (w *preparation) build(p lockedPackage, minor int) (artefact, error) {
	w.report(fmt.Sprintf("building %s %s from source", p.Name, p.Version))
	dir, err := os.MkdirTemp(w.dir, "build-")
	if err != nil {
		return artefact{}, err
	}
	defer removeDir(filepath.Join(dir, cloneName))
	source, err := w.sourceOf(p, dir)
	if err != nil {
		return artefact{}, fmt.Errorf("download the source of %s %s: %w", p.Name, p.Version, err)
	}
	out := filepath.Join(dir, "out")
	if _, err := w.uv.run(w.ctx, dir, "build", "--wheel", "--python", fmt.Sprintf("3.%d", minor), "--out-dir", out, source); err != nil {
		return artefact{}, fmt.Errorf("build %s %s: %w", p.Name, p.Version, err)
	}
	made, _ := filepath.Glob(filepath.Join(out, "*.whl"))
	if len(made) != 1 {
		return artefact{}, fmt.Errorf("the build of %s %s produced %d wheels instead of one", p.Name, p.Version, len(made))
	}
	wheel := artefact{Path: made[0]}
	if here, err := parsePlatform(LocalPlatform()); !strings.HasSuffix(made[0], "-any.whl") && (err != nil || w.platform.compatibility(here) == 0) {
		return artefact{}, fmt.Errorf("%s %s was compiled for this machine, and does not run on %v", p.Name, p.Version, w.platform)
	}
	f, err := os.Open(made[0])
	if err != nil {
		return artefact{}, err
	}
	defer f.Close()
	h := sha256.New()
	if _, err := io.Copy(h, f); err != nil {
		return artefact{}, err
	}
	wheel.Hashes = map[string]string{"sha256": hex.EncodeToString(h.Sum(nil))}
	return wheel, nil
}

// cloneName is the name of the directory into which a package's git repository is cloned.
const cloneName = "clone"

// cloneTimeout is the timeout for the git commands that fetch a package's source.
const cloneTimeout = 30 * time.Minute

// sourceOf downloads or clones the source of a package into dir, and returns its path.
func (w *preparation) sourceOf(p lockedPackage, dir string) (string, error) {
	if a := cmp.Or(p.Sdist, p.Archive); a != nil {
		if err := w.fetch([]artefact{*a}); err != nil {
			return "", err
		}
		archive := filepath.Join(dir, a.fileName()) // uv detects the type of an archive from its name
		return archive, os.Symlink(w.cache.fileOf(*a), archive)
	}
	if p.VCS == nil || !isHex(p.VCS.Commit) || !filepath.IsLocal(cmp.Or(p.VCS.Subdirectory, ".")) {
		return "", errors.New("the lock file lists neither a source archive nor a git commit")
	}
	ctx, cancel := context.WithTimeout(w.ctx, cloneTimeout)
	defer cancel()
	clone := filepath.Join(dir, cloneName)
	for _, args := range [][]string{
		{"clone", "--quiet", "--no-checkout", "--filter=blob:none", "--", p.VCS.URL, clone},
		{"-C", clone, "checkout", "--quiet", "--detach", p.VCS.Commit},
		{"-C", clone, "submodule", "update", "--quiet", "--init", "--recursive"},
	} {
		cmd := exec.CommandContext(ctx, "git", args...)
		cmd.Env, cmd.WaitDelay = append(os.Environ(), "GIT_TERMINAL_PROMPT=0"), time.Second
		if out, err := cmd.CombinedOutput(); err != nil {
			return "", fmt.Errorf("git: %s", errorMessage(string(out), err))
		}
	}
	return filepath.Join(clone, p.VCS.Subdirectory), nil
}
