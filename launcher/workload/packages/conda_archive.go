package packages

import (
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"

	"github.com/zorilla-grid/zorilla/gat/hint"
	"github.com/zorilla-grid/zorilla/launcher/progress"
	"github.com/zorilla-grid/zorilla/pilot/executor/install"
)

// A condaSource is a conda environment, or an archive of one made by conda-pack. It is the only kind of
// built environment that is sent to sites, and works only on hosts of the same platform.
type condaSource struct {
	prefix  string // directory of the environment
	archive string // path of the archive; set instead of prefix
}

func (s *condaSource) label() string {
	if s.archive != "" {
		return filepath.Base(s.archive)
	}
	return "the conda environment " + filepath.Base(s.prefix)
}

func (s *condaSource) programs() Programs { return AnyProgram }

// installed implements [installedSource].
func (s *condaSource) installed() (*installation, error) {
	if s.archive != "" {
		return nil, nil
	}
	env := []string{"PATH=" + filepath.Join(s.prefix, "bin") + string(os.PathListSeparator) + "{PATH}", "CONDA_PREFIX=" + s.prefix}
	return &installation{Dirs: []string{s.prefix}, Env: env}, nil
}

// conda returns the active conda environment if it should be sent, or nil. It is sent if the command runs
// a program from it, or if the user chose [Conda]. The base environment is active in every shell, so it is
// sent only if the user chose it.
func (o *Options) conda() (source, error) {
	prefix, named := o.Getenv("CONDA_PREFIX"), o.Choice == Conda
	switch {
	case prefix == "" && named:
		return nil, hint.Errorf(errors.New("--packages conda: no conda environment is active"), "run conda activate NAME first")
	case prefix == "" || !named && (o.Getenv("CONDA_DEFAULT_ENV") == "base" || isDir(filepath.Join(prefix, "condabin"))):
		return nil, nil
	case !named && !o.runsFrom(prefix):
		return nil, nil
	}
	return &condaSource{prefix: prefix}, nil
}

func isDir(path string) bool {
	info, err := os.Stat(path)
	return err == nil && info.IsDir()
}

// identify implements [source].
func (s *condaSource) identify(w io.Writer) error {
	if s.archive != "" {
		info, err := os.Stat(s.archive)
		if err == nil {
			fmt.Fprintf(w, "%s %d %d", s.archive, info.Size(), info.ModTime().UnixNano())
		}
		return err
	}
	var all []string
	for _, pattern := range []string{"conda-meta/*.json", "lib/python3*/site-packages/*.dist-info"} {
		found, _ := filepath.Glob(filepath.Join(s.prefix, filepath.FromSlash(pattern)))
		all = append(all, found...)
	}
	if len(all) == 0 {
		return fmt.Errorf("%s is not a conda environment", s.prefix)
	}
	fmt.Fprintf(w, "%q", all)
	return nil
}

// prepare implements [source].
func (s *condaSource) prepare(w *preparation) error {
	here, err := parsePlatform(LocalPlatform())
	if err != nil || here.family != w.platform.family || here.machine != w.platform.machine {
		return hint.Errorf(fmt.Errorf("the environment was built for %v, but the site runs %v", here, w.platform),
			"use a lock file, which works on both: --packages uv.lock (see zorilla help packages)")
	}
	archive := s.archive
	if w.planOnly {
		return nil
	}
	if archive == "" {
		if archive, err = s.pack(w); err != nil {
			return err
		}
	}
	w.add(archive, "environment.tar.gz")
	const tree = install.Tree
	w.recipe.Steps = append(w.recipe.Steps,
		install.Step{Argv: []string{"tar", "-xzf", "environment.tar.gz", "-C", tree}},
		// conda-unpack fixes the paths in the environment. Run it with the environment's own Python if
		// there is one.
		install.Step{Argv: []string{"sh", "-c", `[ ! -f "$1/bin/conda-unpack" ] || { PATH="$1/bin:$PATH"; "$(command -v python3 || echo python)" "$1/bin/conda-unpack"; }`, "sh", tree}, Env: []string{"PYTHONHOME=", "PYTHONPATH="}})
	w.activateConda(tree)
	return nil
}

// activateConda extends the installation recipe to compile the Python bytecode of the conda environment in
// directory tree, and to activate that environment for workers.
func (w *preparation) activateConda(tree string) {
	w.recipe.Steps = append(w.recipe.Steps,
		install.Step{Argv: []string{"sh", "-c", `"$1/bin/python" -m compileall -q -j 0 "$1"/lib/python3*/site-packages >/dev/null 2>&1 || :`, "sh", tree}, Env: []string{"PYTHONHOME=", "PYTHONPATH="}})
	w.recipe.Env = append(w.recipe.Env, "PATH="+tree+"/bin:{PATH}", "CONDA_PREFIX="+tree, "CONDA_DEFAULT_ENV="+tree, "VIRTUAL_ENV=", "PYTHONHOME=")
	w.recipe.Activate = tree + "/etc/conda/activate.d"
}

// pack runs conda-pack to archive the environment, stores the archive in the cache, and returns its path.
func (s *condaSource) pack(w *preparation) (string, error) {
	w.report("conda-pack packs it into an archive, which can take minutes")
	out := filepath.Join(w.dir, "packed.tar.gz")
	step := progress.Watch(w.ctx, "packing the conda environment", func() int64 { return sizeBelow(w.dir) })
	defer step.End()
	args := []string{"--quiet", "--prefix", s.prefix, "--output", out, "--ignore-missing-files", "--ignore-editable-packages", "--compress-level", "1"}
	if own, err := exec.LookPath("conda-pack"); err == nil {
		cmd := exec.CommandContext(w.ctx, own, args...)
		cmd.Env = append(os.Environ(), "TMPDIR="+w.dir) // conda-pack writes the archive to a temporary file first
		if text, err := cmd.CombinedOutput(); err != nil {
			return "", fmt.Errorf("conda-pack: %s", errorMessage(string(text), err))
		}
	} else {
		if w.uv, err = w.cache.uv(w.ctx, w.report); err != nil {
			return "", hint.Errorf(fmt.Errorf("sending a conda environment needs conda-pack or uv: %w", err), "run conda install conda-pack")
		}
		if _, err := w.uv.run(w.ctx, w.dir, append([]string{"tool", "run", "--with", "setuptools<81", "conda-pack"}, args...)...); err != nil {
			return "", err
		}
	}
	f, err := os.Open(out)
	if err != nil {
		return "", err
	}
	defer f.Close()
	h := sha256.New()
	if _, err := io.Copy(h, f); err != nil {
		return "", err
	}
	cached := w.cache.join(filesName, hex.EncodeToString(h.Sum(nil)))
	return cached, os.Rename(out, cached)
}

// sizeBelow returns the total size in bytes of the files directly below dir. It ignores errors.
func sizeBelow(dir string) (size int64) {
	entries, _ := os.ReadDir(dir)
	for _, entry := range entries {
		info, err := entry.Info()
		if err == nil {
			size += info.Size()
		}
	}
	return size
}
