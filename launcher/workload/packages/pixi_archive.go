package packages

import (
	"archive/tar"
	_ "embed"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"path"
	"strconv"

	"github.com/zorilla-grid/zorilla/gat/hint"
	"github.com/zorilla-grid/zorilla/pilot/executor/install"
)

// A pixiSource is an archive of an environment made by pixi-pack. It holds packages, not installed files.
// Hosts install them with the rattler library, as pixi-pack does. That library has a wheel for each
// platform, so it is sent like any other package.
type pixiSource struct{ condaSource }

const (
	rattler       = "py-rattler==0.28.0"
	rattlerPython = ">=3.10" // Python versions that rattler's single wheel per platform supports
)

//go:embed pixi.py
var pixiScript []byte

// platform returns the platform that the archive was made for, such as "linux-64".
func (s *pixiSource) platform() (string, error) {
	f, err := os.Open(s.archive)
	if err != nil {
		return "", err
	}
	defer f.Close()
	for r := tar.NewReader(f); ; {
		h, err := r.Next()
		if err != nil {
			return "", fmt.Errorf("not a pixi-pack archive: cannot find pixi-pack.json: %w", err)
		}
		if path.Clean(h.Name) != "pixi-pack.json" {
			continue
		}
		var about struct{ Version, Platform string }
		if err := json.NewDecoder(io.LimitReader(r, 1<<20)).Decode(&about); err != nil {
			return "", fmt.Errorf("pixi-pack.json: %w", err)
		}
		if about.Version != "1" {
			return "", fmt.Errorf("the archive has format version %q, but only version 1 is supported", about.Version)
		}
		return about.Platform, nil
	}
}

// conda returns conda's name for the platform.
func (p platform) conda() string {
	system := map[string]string{"manylinux": "linux", "musllinux": "linux", "macosx": "osx", "win": "win"}[p.family]
	if p.machine == "x86_64" || p.machine == "amd64" {
		return system + "-64"
	}
	return system + "-" + p.machine
}

// prepare implements [source].
func (s *pixiSource) prepare(w *preparation) error {
	made, err := s.platform()
	if err != nil {
		return err
	}
	if want := w.platform.conda(); made != want {
		return hint.Errorf(fmt.Errorf("the archive was made for %q, but the site needs %q", made, want), "run pixi-pack --platform %s", want)
	}
	if w.planOnly {
		w.set.Bytes, err = sizeOf(s.archive)
		return err
	}
	if w.uv, err = w.cache.uv(w.ctx, w.report); err != nil {
		return err
	}
	w.useRegistries(nil)
	installer, err := w.compileList(defaultPython, []string{rattler})
	if err != nil {
		return err
	}
	if _, err := w.addWheels(defaultPython, "", func(set *wheelSet) error { return set.addLocked(installer) }); err != nil {
		return err
	}
	const venv, prefix = install.Files + "/installer", install.Tree + "/env"
	if err := w.installSteps(venv, rattlerPython, defaultPython); err != nil {
		return err
	}
	w.add(s.archive, "pack/environment.tar")
	w.recipe.Steps = append(w.recipe.Steps,
		install.Step{Argv: []string{"tar", "-xf", "pack/environment.tar", "-C", "pack"}},
		install.Step{Argv: []string{venv + "/bin/python", "-I", "pixi.py", prefix, strconv.FormatBool(w.opts.Build)}},
		install.Step{Argv: []string{"sh", "-c", `set -- pack/pypi/*.whl; [ ! -f "$1" ] || ./uv pip install --no-deps --python "$0/bin/python" "$@"`, prefix}, Env: offline})
	w.compileBytecode(prefix)
	w.activateConda(prefix)
	return w.write("pixi.py", pixiScript)
}
