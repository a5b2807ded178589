package command

import (
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/zorilla-grid/zorilla/launcher/workload/packages/condaenv"
)

// isCondaProgram reports whether path is a program in a conda environment, or a tool that manages those.
func isCondaProgram(path string) bool {
	info, err := os.Stat(path)
	if err != nil || !info.Mode().IsRegular() || filepath.Base(path) == "activate" {
		return false
	}
	dir := filepath.Dir(path)
	return filepath.Base(dir) == "bin" && condaenv.Is(filepath.Dir(dir)) || filepath.IsAbs(path) && condaenv.IsTool(path)
}

// CondaWord returns the form in which workers get an argument that names a conda environment, one of its
// programs, or one of conda's shell scripts. Such a file is not an input, because hosts install the
// environment's packages. Workers find a program by its name. The result ok is false for other arguments.
func (c *Command) CondaWord(word string) (_ string, ok bool) {
	path := strings.TrimPrefix(word, "--prefix=")
	if !strings.Contains(path, "/") { // search the arguments last, because there may be very many
		return word, condaenv.Is(c.path(path)) && (slices.Contains(c.Args, "-p") || slices.Contains(c.Args, "--prefix"))
	}
	if rest, ok := strings.CutPrefix(path, "~/"); ok {
		home, _ := os.UserHomeDir()
		path = filepath.Join(home, rest)
	}
	path = c.path(path)
	if isCondaProgram(path) && word != c.Script {
		return filepath.Base(path), true
	}
	for _, script := range []string{"/etc/profile.d/conda.sh", "/etc/profile.d/mamba.sh", "/bin/activate"} {
		path = strings.TrimSuffix(path, script)
	}
	return word, condaenv.Is(path)
}
