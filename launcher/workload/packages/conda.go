package packages

import (
	"archive/tar"
	"bytes"
	"compress/bzip2"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"slices"
	"strings"

	"github.com/zorilla-grid/zorilla/gat/hint"
	"github.com/zorilla-grid/zorilla/pilot/executor/install"
)

// A condaPackage is one build of a conda package. The JSON names are those of conda's package records.
type condaPackage struct {
	Name    string   `json:"name"`
	Version string   `json:"version"`
	Build   string   `json:"build"`
	Subdir  string   `json:"subdir"` // the platform, such as "linux-64" or "noarch"
	Depends []string `json:"depends"`
	URL     string   `json:"url"`
	SHA256  string   `json:"sha256"`
	Size    int64    `json:"size"`
}

func (p condaPackage) artefact() artefact {
	return artefact{URL: p.URL, Size: p.Size, Hashes: map[string]string{"sha256": p.SHA256}}
}

// A condaRequest describes an environment to resolve.
type condaRequest struct {
	Specs    []string // such as "numpy>=2"
	Channels []string // in order of priority; empty means the user's channels
}

// solveConda resolves a request for the platform with the user's conda tool. It downloads no packages.
func (w *preparation) solveConda(r condaRequest) ([]condaPackage, error) {
	tool, err := exec.LookPath("micromamba")
	if err != nil {
		return nil, hint.Errorf(errors.New("conda packages need micromamba on this machine"), "install micromamba")
	}
	w.report("resolving versions")
	args := []string{"create", "--dry-run", "--json", "--yes", "--prefix", w.dir + "/unused", "--platform", w.platform.conda()}
	for _, channel := range append(slices.Clone(r.Channels), "conda-forge") {
		args = append(args, "--channel", channel)
	}
	cmd := exec.CommandContext(w.ctx, tool, append(args, r.Specs...)...)
	cmd.Env = append(os.Environ(), fmt.Sprintf("CONDA_OVERRIDE_GLIBC=%d.%d", w.platform.major, w.platform.minor))
	var stderr bytes.Buffer
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		return nil, fmt.Errorf("micromamba: %s", errorMessage(stderr.String()+string(out), err))
	}
	var solution struct{ Actions struct{ Link []condaPackage } }
	if err := json.Unmarshal(out, &solution); err != nil {
		return nil, fmt.Errorf("read the output of micromamba: %w", err)
	}
	return solution.Actions.Link, nil
}

// addConda downloads the packages, adds them to the set, and extends the recipe to install them in the
// directory prefix of the host. It does not activate the environment; see [preparation.activateConda].
func (w *preparation) addConda(list []condaPackage, prefix string) error {
	var files []artefact
	for _, p := range list {
		files = append(files, p.artefact())
	}
	if w.planOnly {
		w.planFetch(files)
		return nil
	}
	if err := w.fetch(files); err != nil {
		return err
	}
	installer, err := w.micromambaFor()
	if err != nil {
		return err
	}
	w.add(installer, "micromamba")
	explicit := []string{"@EXPLICIT"}
	for i, a := range files {
		dst := "conda/" + list[i].Subdir + "/" + a.fileName()
		w.add(w.cache.fileOf(a), dst)
		explicit = append(explicit, "./"+dst)
	}
	w.recipe.Steps = append(w.recipe.Steps, install.Step{
		Argv: []string{"./micromamba", "create", "--quiet", "--yes", "--offline", "--no-rc", "--prefix", prefix, "--file", "conda.txt"},
		Env:  []string{"MAMBA_ROOT_PREFIX=" + install.Files + "/mamba", "HOME=" + install.Files},
	})
	return w.write("conda.txt", []byte(strings.Join(explicit, "\n")+"\n"))
}

// micromambaFor returns the path of a micromamba that runs on the platform.
func (w *preparation) micromambaFor() (string, error) {
	path := w.cache.join(toolsName, "micromamba-"+w.platform.conda())
	if isFile(path) {
		return path, nil
	}
	list, err := w.solveConda(condaRequest{Specs: []string{"micromamba"}})
	if err != nil {
		return "", err
	}
	a := list[0].artefact()
	if err := w.fetch([]artefact{a}); err != nil {
		return "", err
	}
	f, err := os.Open(w.cache.fileOf(a))
	if err != nil {
		return "", err
	}
	defer f.Close()
	for r := tar.NewReader(bzip2.NewReader(f)); ; {
		h, err := r.Next()
		if err != nil {
			return "", err
		}
		if h.Name == "bin/micromamba" {
			data, err := io.ReadAll(r)
			if err != nil {
				return "", err
			}
			return path, os.WriteFile(path, data, 0o755)
		}
	}
}
