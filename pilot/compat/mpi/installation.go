package mpi

import (
	"context"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/process"
)

// An Installation describes the MPI installed on a host. The zero value means that there is none.
type Installation struct {
	Version string // such as "Open MPI 4.1.4"
	Prefix  string // the directory with its bin and lib
}

const versionTimeout = time.Minute

// Find locates mpirun in the environment env, and gets its version from run, which returns the output of a command.
// It returns the zero Installation if mpirun is not found.
func Find(ctx context.Context, mpirun string, env []string, run func(ctx context.Context, argv, env []string) (string, error)) (none Installation) {
	path, err := process.Find(mpirun, "/", env)
	if err != nil {
		return none
	}
	file, err := filepath.EvalSymlinks(path)
	if err != nil {
		return none
	}
	ctx, cancel := context.WithTimeout(ctx, versionTimeout)
	defer cancel()
	output, _ := run(ctx, []string{path, "--version"}, env) // without output, the version is unknown
	return Installation{VersionIn(output), filepath.Dir(filepath.Dir(file))}
}

// Options returns the options to insert before the arguments of the program at path. Only Intel's mpirun
// needs one, because it has no variable that stops it from sending worker 0's environment to the other
// hosts.
func Options(path string) []string {
	dir, name := filepath.Split(path)
	if _, err := os.Stat(dir + "hydra_bstrap_proxy"); err == nil && (name == "mpirun" || strings.HasPrefix(name, "mpiexec")) {
		return []string{"-genvnone"}
	}
	return nil
}

// VersionIn extracts the implementation and version from the output of mpirun --version.
func VersionIn(output string) string {
	for _, kind := range [][2]string{{"(Open MPI)", "Open MPI"}, {"(OpenRTE)", "Open MPI"}, {"Intel(R) MPI", "Intel MPI"}, {"HYDRA", "MPICH"}} {
		_, rest, _ := strings.Cut(output, kind[0])
		for word := range strings.FieldsSeq(rest) {
			if word[0] >= '0' && word[0] <= '9' {
				return wire.Clip(kind[1]+" "+word, wire.MaxName)
			}
		}
	}
	return "an unknown MPI implementation"
}

// replacePrefix replaces the installation prefix from by to in the paths of a shell command line.
func replacePrefix(line, from, to string) string {
	if from == to || len(from) < 2 || to == "" {
		return line
	}
	var pairs []string
	for _, before := range []string{" ", "=", `"`, ";"} {
		for _, after := range []string{"/bin", "/lib", " ", ";"} {
			pairs = append(pairs, before+from+after, before+to+after)
		}
	}
	return strings.NewReplacer(pairs...).Replace(" " + line)[1:]
}
