package workload

import (
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"runtime"
	"slices"

	"github.com/zorilla-grid/zorilla/launcher/internal/command"
	"github.com/zorilla-grid/zorilla/launcher/workload/project"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/staging/disk"
	"github.com/zorilla-grid/zorilla/staging/envdir"
)

// inputProgramsDir is the directory in a worker's directory with the programs that --input sends as single files. An
// input's own place may have other files, which must not be on the PATH.
const inputProgramsDir = ".zorilla-programs"

// inputPrograms is the state of [putInputsOnPath].
type inputPrograms struct {
	job   *Job
	files []string // the local paths of the programs
}

// putInputsOnPath lets workers find the programs of --input by name. These are the programs on this machine's PATH, and
// those that the calls name. It returns the local paths of the programs that it knows.
func putInputsOnPath(j *Job, calls command.Calls) []string {
	p := &inputPrograms{job: j}
	names := calls.NamesOnPath()

	for _, input := range j.localInputs() {
		info, err := os.Stat(input)
		switch {
		case err != nil: // staging reports it
		case info.IsDir() && runtime.GOOS == "linux": // the programs of another system would hide those of the host
			p.addDirectory(project.Real(input), names)
		case project.IsExecutable(input):
			p.addFile(input, names)
		}
	}
	return p.files
}

// addFile adds an input that is a program.
func (p *inputPrograms) addFile(file string, names []string) {
	j := p.job
	real := project.Real(file)
	isOfProject := j.Project != nil && !j.Project.IsShared() && disk.IsInside(j.Project.Root, real)
	isApp := j.Runtime != "command" && real == project.Real(absolute(j.Path(j.App)))
	if isOfProject || isApp { // the command starts those by their paths
		return
	}

	base := filepath.Base(file)
	if slices.Contains(names, base) || onLocalPath(base) == real {
		p.copyAs(file, base)
	}
	for _, name := range names {
		if name != base && onLocalPath(name) == real {
			p.copyAs(file, name)
		}
	}
}

// addDirectory adds the programs in an input that is a directory without symbolic links.
func (p *inputPrograms) addDirectory(input string, names []string) {
	for _, dir := range filepath.SplitList(os.Getenv("PATH")) {
		if filepath.IsAbs(dir) && disk.IsInside(input, project.Real(dir)) {
			p.search(project.Real(dir))
		}
	}

	for _, name := range names {
		candidates := []string{onLocalPath(name)}
		if candidates[0] == "" {
			candidates = []string{filepath.Join(input, "bin", name), filepath.Join(input, name)}
		}
		i := slices.IndexFunc(candidates, func(file string) bool { return disk.IsInside(input, file) && project.IsExecutable(file) })
		if i < 0 || isInEnvironment(filepath.Dir(candidates[i])) {
			continue
		}

		file := candidates[i]
		link, _ := exec.LookPath(name) // it is used only if it has led to file
		switch {
		case filepath.Base(file) == name:
			p.search(filepath.Dir(file))
			p.files = append(p.files, file)
		case disk.IsInside(input, project.Real(filepath.Dir(link))): // that directory is searched already
			p.files = append(p.files, link)
		default:
			p.copyAs(file, name)
		}
	}
}

// copyAs puts a copy of a program on the workers' PATH. Its content is transferred only once.
func (p *inputPrograms) copyAs(file, name string) {
	in := Input{Src: file, Dst: path.Join(inputProgramsDir, name)}
	if !slices.ContainsFunc(p.job.Inputs, func(other Input) bool { return other.Dst == in.Dst }) {
		p.job.Inputs = append(slices.Clip(p.job.Inputs), in)
		p.files = append(p.files, file)
		p.addEntry(inputProgramsDir)
	}
}

// search puts the workers' copy of a local directory on their PATH.
func (p *inputPrograms) search(dir string) {
	if at, isSent := p.job.workerPath(dir); isSent && !isInEnvironment(dir) {
		p.addEntry(at)
	}
}

// addEntry puts a path in the worker's directory on the workers' PATH.
func (p *inputPrograms) addEntry(at string) {
	entry := wire.SearchDir{Variable: "PATH", Dir: wire.DirMark + path.Join("/", at)}
	if !slices.Contains(p.job.SearchPaths, entry) {
		p.job.SearchPaths = append(p.job.SearchPaths, entry)
	}
}

// isInEnvironment reports whether dir has the programs of a virtual or conda environment. Those work only at their own path.
func isInEnvironment(dir string) bool {
	return command.InVirtualEnvironment(filepath.Join(dir, "python")) || envdir.IsConda(filepath.Dir(dir))
}

// onLocalPath returns the path without symbolic links of a program on this machine's PATH, or "" if there is none.
func onLocalPath(name string) string {
	file, err := exec.LookPath(name)
	if err != nil {
		return ""
	}
	return project.Real(file)
}

func absolute(file string) string {
	abs, _ := filepath.Abs(file) // without a current directory, no file is found
	return abs
}
