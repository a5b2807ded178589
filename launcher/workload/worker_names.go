package workload

import (
	"slices"
	"strings"

	"github.com/zorilla-grid/zorilla/gat/x/lazyregexp"
	"github.com/zorilla-grid/zorilla/launcher/software"
	"github.com/zorilla-grid/zorilla/launcher/workload/project"
)

// Only a job's own network has the host names worker-N. A program that uses them therefore gets that network even at
// one site. That is slower than the hosts' network, and some hosts cannot provide it, so the names of threads, files
// and directories do not count, and neither do messages and comments.
var (
	// workerName matches such a name, or the start of a computed one. It has the groups NUMBER and PORT.
	workerName = lazyregexp.New(`(?:^|//|[^\w/.-])worker-(?:(\d+)|\$\(\([^()]*\)\)|\$?\{[^{}]*\}|\$\w+|%[ds]|["'])(:[\d${%]|["']?,? \d{2,5}\b)?`)
	// longerName matches the text after such a name if that is only the start of another name.
	longerName = lazyregexp.New(`^[._-]?\w`)
	// commentStart matches the text before a name in a comment.
	commentStart = lazyregexp.New(`(?:^|\s)(?:#|//)\s`)
	// shellText matches the text before the name of a file, or before a name in a message, in a shell.
	shellText = lazyregexp.New(`(?:\b(?:cd|ls|cat|mkdir|rm|cp|mv|tar|touch|echo|printf)\s[^|;&()\x60]*|[^=-]>\s*["']?)$`)
	// callText is like shellText for the arguments of a function.
	callText = lazyregexp.New(`(?i)(?:path|path\.(?:join|of)|\bopen|dirs?|\bprint(?:f|ln)?|\.(?:debug|info|warning|error|log))\([^()]*$`)
	// labelText matches the text before a part of a Python path, and before the name of a thread.
	labelText = lazyregexp.New(`(?:/|\bname\s*=)\s*f?["']$`)
	// networkWord matches a word that makes a computed name on the same line a host name.
	networkWord = lazyregexp.New(`(?i)host|addr|connect|socket|://`)
)

// maxBefore is the number of bytes before a name that are examined. A line of generated code can be very long.
const maxBefore = 200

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
			start := m[0] + strings.Index(line[m[0]:], "worker-")
			before := line[max(0, start-maxBefore):start]
			after := line[m[1]:]
			isInURL := strings.HasSuffix(before, "://")
			isOtherName := shellText.MatchString(before) || callText.MatchString(before) || labelText.MatchString(before)

			switch {
			case commentStart.MatchString(before): // not a part of the program
			case hasPort:
				return true
			case longerName.MatchString(after): // such as worker-0.log or worker-1.example.org
			case isInURL:
				return true
			case strings.HasPrefix(after, "/"), isOtherName: // such as worker-0/stdout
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
	return namesWorker([]byte(strings.Join(j.Env, "\n"))) || project.NewSources(j.TypedCommand(), sources).Any(namesWorker)
}
