package workload

import (
	"context"
	"os"
	"path/filepath"

	"github.com/zorilla-grid/zorilla/launcher/internal/tool"
	"github.com/zorilla-grid/zorilla/pilot/executor/install"
	"github.com/zorilla-grid/zorilla/pilot/executor/inventory"
	"github.com/zorilla-grid/zorilla/pilot/executor/searchpath"
)

// Interpreters describes how the interpreters of a job would start on this machine. A session has the variables and
// the directory of another terminal, so it needs this description.
type Interpreters struct {
	Dir   string   // the directory in which the command would run
	Env   []string // the variables that choose the interpreters and their search paths; see [install.Environ]
	Files searchpath.Files
}

// interpretersOf describes the interpreters of a job whose command would run in dir with the variables of --env. It
// returns nil for an untrusted project, whose interpreters must not run on this machine.
func interpretersOf(j *Job, dir string, userEnv []string) *Interpreters {
	if j.Untrusted {
		return nil
	}

	in := &Interpreters{Dir: dir, Env: []string{"PATH=" + os.Getenv("PATH")}}
	for _, name := range searchpath.Settings() {
		in.Env = append(in.Env, name+"="+os.Getenv(name))
		if value := valueOf(userEnv, name); value != "" {
			in.Env = append(in.Env, name+"="+value)
		}
	}

	for _, layer := range j.Packages.ToInstall() {
		in.Files.Installed = append(in.Files.Installed, layer.Dirs...)
	}
	for _, prefix := range in.Files.Installed {
		in.Env = append(in.Env, "PATH="+filepath.Join(prefix, "bin")+string(os.PathListSeparator)+"{PATH}")
	}
	if j.Project != nil && j.Project.Files.SendsAll() {
		in.Files.Project = j.Project.Root
	}
	return in
}

// LoadOnlySentFiles starts the interpreters of a list, and reports whether they load packages only from the files
// that workers get. It reports false if in is nil.
func (in *Interpreters) LoadOnlySentFiles(ctx context.Context, list inventory.List) bool {
	ctx, cancel := context.WithTimeout(ctx, searchpath.QueryTimeout)
	defer cancel()

	return in != nil && in.Files.AreAllThatIsLoaded(list, func(argv []string) (string, error) {
		env := install.Environ(os.Environ(), in.Env)
		out, err := tool.Runner{}.Run(ctx, tool.Command{Program: argv[0], Args: argv[1:], Dir: in.Dir, Env: env, OnlyEnv: true})
		return string(out.Stdout), err
	})
}
