package slurm

import (
	"fmt"
	"path/filepath"
	"sync"
	"time"

	"github.com/zorilla-grid/zorilla/gat/lazyregexp"
	"github.com/zorilla-grid/zorilla/launcher/workload/packages"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// pythonPath matches the absolute path of a Python, or of the script that activates its environment.
var pythonPath = lazyregexp.New(`(?:^|[\s"'=!])(/[^\s"']*)/bin/(python|activate)`)

// environmentOf returns the Python environment of a job: the one that its script names, else the first
// on the PATH of sbatch, else the project's; empty when there is none.
func (q *Queue) environmentOf(script, path, root string) string {
	named := pythonPath.FindStringSubmatch(script)
	if named != nil && isEnvironment(named[1]) {
		return filepath.Clean(named[1])
	}
	if named != nil && named[2] == "python" && q.session.Remote && q.Packages != packages.None {
		q.warn("", fmt.Sprintf("jobs name the Python of %s, which each host must have itself, with its packages; that of a virtual environment goes along", named[1]))
	}
	for _, bin := range append(filepath.SplitList(path), filepath.Join(root, ".venv", "bin")) {
		// Every shell has conda's base environment.
		if dir := filepath.Dir(filepath.Clean(bin)); filepath.IsAbs(dir) && isEnvironment(dir) && !exists(dir, "condabin") {
			return dir
		}
	}
	return ""
}

func isEnvironment(dir string) bool { return exists(dir, "pyvenv.cfg") || exists(dir, "conda-meta") }

// foundPackages caches the packages of the latest job, because the next job usually has the same.
type foundPackages struct {
	mu                sync.Mutex
	root, environment string
	at                time.Time
	packages          *packages.Packages
	err               error
}

// packagesOf returns what is installed at the hosts for a job; nil: nothing.
func (q *Queue) packagesOf(s *wire.Submitted) (*packages.Packages, error) {
	if _, covered := below(s.Root, s.Environment); !q.session.Remote && !covered && q.Packages == "" {
		return nil, nil // this machine has them
	}
	f := &q.packageCache
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.root != s.Root || f.environment != s.Environment || time.Since(f.at) > settleTime {
		f.packages, f.err = packages.Find(packages.Options{Command: []string{"sh"}, Dir: s.Root, Prefix: s.Environment, Choice: q.Packages, Build: q.Build})
		f.root, f.environment, f.at = s.Root, s.Environment, time.Now()
	}
	return f.packages, f.err
}
