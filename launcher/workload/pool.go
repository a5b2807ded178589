package workload

import (
	"os"
	"path/filepath"
	"strings"

	"github.com/zorilla-grid/zorilla/launcher/workload/jobscript"
)

// Pool is the part of a [Spec] for the workers of a Python pool.
type Pool struct {
	// Python is the path of the interpreter in which the pool runs.
	Python string `json:"python"`
	// Main is the path of the program's main script, whose functions the workers run. It is empty for a notebook.
	Main string `json:"main,omitempty"`
	// Env lists the variables that the Python program has set, as K=V.
	Env []string `json:"env,omitempty"`
	// Channel is the path of the Unix socket to which each worker's standard input is connected.
	Channel string `json:"channel,omitempty"`
	// Sites restricts the workers to some of the pool's sites. Empty means all.
	Sites []string `json:"sites,omitempty"`
	// TrustWorkers is required if the workers have a sandbox, because their results can run code in the Python
	// program. Spec.TrustGuests implies it.
	TrustWorkers bool `json:"trust_workers,omitempty"`
}

// resolvePool chooses the interpreter and the environment of a pool's workers.
func (r *resolver) resolvePool() {
	j := r.job
	pool := r.spec.Pool
	remote := r.target.Remote
	j.Channel = pool.Channel
	if len(pool.Sites) > 0 {
		j.Sites = pool.Sites
	}

	j.App = "python3" // the worker script looks for the right version
	var env []string
	remote = remote || r.hasImage() // an image lacks the files of this machine
	if !remote && len(j.Packages.ToInstall()) == 0 {
		dir, name := filepath.Split(pool.Python)
		j.App = name
		env = append(env, "PATH="+dir+string(os.PathListSeparator)+os.Getenv("PATH"))
	}

	for _, kv := range pool.Env {
		name, value, _ := strings.Cut(kv, "=")
		// Libraries set variables to the paths of their own files, which other sites do not have.
		localOnly := jobscript.IsSecret(name, value) || filepath.IsAbs(value)
		withheld := localOnly && (remote || j.Untrusted)
		if !jobscript.OfHost(name) && !withheld {
			env = append(env, r.windows.variables([]string{kv})...)
		}
	}

	j.Env = append(env, j.Env...)
	j.Unsent = r.unsentVariables(append(r.windows.environ(), pool.Env...))
}
