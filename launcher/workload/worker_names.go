package workload

import (
	"slices"
	"strings"

	"github.com/zorilla-grid/zorilla/gat/x/lazyregexp"
	"github.com/zorilla-grid/zorilla/launcher/software"
	"github.com/zorilla-grid/zorilla/launcher/workload/project"
)

// Only a job's own network has the host names worker-N. A program that uses them therefore gets that network even at
// one site. That is slower than the hosts' network, so the names of threads, files and output directories do not count.
var (
	// workerName matches such a name, or the start of a computed one. It has the groups NUMBER and PORT.
	workerName = lazyregexp.New(`(?:^|//|[^\w/.-])worker-(?:(\d+)|\$\(\([^()]*\)\)|\$?\{[^{}]*\}|\$\w+|%[ds]|["'])(:[\d${%]|["']?,? \d{2,5}\b)?`)
	// fileSuffix matches the text after such a name if it is a part of a file's name.
	fileSuffix = lazyregexp.New(`^[/._-]?\w|^/`)
	// networkWord matches a word that makes a computed name on the same line a host name.
	networkWord = lazyregexp.New(`(?i)host|addr|connect|socket|://`)
)

// namesWorker reports whether a command or source file uses worker-N as a host name.
func namesWorker(text []byte) bool {
	for line := range strings.Lines(string(text)) {
		if !strings.Contains(line, "worker-") {
			continue
		}

		isAboutNetwork := networkWord.MatchString(line)
		for _, m := range workerName.FindAllStringSubmatchIndex(line, -1) {
			hasNumber := m[2] >= 0
			hasPort := m[4] >= 0
			isInURL := strings.HasSuffix(line[:m[0]], ":") && strings.HasPrefix(line[m[0]:], "//")
			isFile := fileSuffix.MatchString(line[m[1]:])

			switch {
			case hasPort, isInURL:
				return true
			case isFile: // such as worker-0/stdout or worker-0.log
			case hasNumber, isAboutNetwork:
				return true
			}
		}
	}
	return false
}

// prefersJobNetwork returns the value of [Job].PrefersJobNetwork, given the files of the started program. MPI and job
// scripts keep the hosts' network, because their tools use other names.
func prefersJobNetwork(j *Job, target *Target, sources []string) bool {
	isParallel := j.Sweep == nil && j.Workers > 1
	hasOwnTools := j.Once != nil || j.Script != nil
	isLocal := func(site software.Site) bool { return site.Local && j.AllowsSite(site.Name) }
	isSupported := target.system() == "linux" || !slices.ContainsFunc(target.PackageSites, isLocal)
	if !isParallel || hasOwnTools || !isSupported {
		return false
	}
	return project.NewSources(slices.Concat(j.TypedCommand(), j.Env), sources).Any(namesWorker)
}
