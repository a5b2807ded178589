package packages

import (
	"encoding/json"
	"fmt"
	"io"
	"os"
	"path/filepath"

	"github.com/zorilla-grid/zorilla/pilot/executor/install"
)

// A condaEnvSource is a conda environment that is installed on this machine. Hosts get its packages, and
// install them.
type condaEnvSource struct {
	o      *Options
	prefix string   // directory of the environment
	name   string   // the label, such as "the conda environment lab"
	added  []string // conda packages to install in addition
}

// condaEnvironment returns the source for the conda environment in the directory prefix, which may have been
// created by conda, mamba, micromamba or pixi.
func (o *Options) condaEnvironment(prefix string) *condaEnvSource {
	return &condaEnvSource{o: o, prefix: prefix, name: "the conda environment " + filepath.Base(prefix)}
}

func (s *condaEnvSource) label() string      { return labelWith(s.name, s.added) }
func (s *condaEnvSource) programs() Programs { return AnyProgram }

// extended implements [extensibleSource].
func (s *condaEnvSource) extended(specs []string) source {
	larger := *s
	larger.added = specs
	return &larger
}

// installed implements [installedSource].
func (s *condaEnvSource) installed() (*installation, error) {
	env := []string{"PATH=" + filepath.Join(s.prefix, "bin") + string(os.PathListSeparator) + "{PATH}", "CONDA_PREFIX=" + s.prefix}
	return &installation{Dirs: []string{s.prefix}, Env: env}, nil
}

// identify implements [source].
func (s *condaEnvSource) identify(w io.Writer) error {
	records, err := filepath.Glob(filepath.Join(s.prefix, "conda-meta", "*.json"))
	fmt.Fprintf(w, "%q", records)
	return err
}

// prepare implements [source].
func (s *condaEnvSource) prepare(w *preparation) error {
	records, err := filepath.Glob(filepath.Join(s.prefix, "conda-meta", "*.json"))
	if err != nil {
		return err
	}
	list := make([]condaPackage, len(records))
	for i, path := range records {
		data, err := readExact(path)
		if err != nil {
			return err
		}
		if err := json.Unmarshal(data, &list[i]); err != nil {
			return fmt.Errorf("%s: %w", path, err)
		}
	}
	const prefix = install.Tree + "/env"
	if err := w.addConda(list, prefix); err != nil {
		return err
	}
	w.activateConda(prefix)
	return nil
}
