package inputs

import (
	"cmp"
	"fmt"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/gat/x/shortlist"
	"github.com/zorilla-grid/zorilla/launcher/workload"
	"github.com/zorilla-grid/zorilla/launcher/workload/project"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/executor/runtimes"
	"github.com/zorilla-grid/zorilla/staging"
)

// The files that Zorilla adds to a worker's inputs.
const (
	TableName     = ".zorilla-tasks" // the arguments of a sweep's tasks
	ArgumentsName = ".zorilla-words" // see [LargeArguments]; the pilot removes it before the program starts
	StdinName     = ".zorilla-stdin" // the standard input
)

// IsInternal reports whether a path in a job's file set names a file that Zorilla has added.
func IsInternal(name string) bool {
	return name == TableName || name == ArgumentsName || name == StdinName
}

// List returns the local files for every worker's working directory: the project, or else the application under its
// base name, plus the inputs that the user named and standard input.
func List(job *workload.Job, app runtimes.App) []staging.Input {
	var list []staging.Input
	switch {
	case job.Project != nil:
		list = job.Project.Inputs()
	case app.Kind != runtimes.Command:
		list = append(list, staging.Input{Src: job.App, Dst: filepath.Base(job.App)})
	}

	for _, in := range job.Inputs {
		if !in.IsRemote() {
			list = append(list, staging.Input{Src: in.Src, Dst: filepath.ToSlash(in.Dst)})
		}
	}

	for i, in := range list {
		if in.Part == nil {
			list[i].Part = project.WithoutGitSecrets(in.Src)
		}
	}

	if job.Stdin != "" {
		list = append(list, staging.Input{Src: job.Stdin, Dst: StdinName})
	}
	return list
}

// ReadOnly returns the destination paths of the read-only inputs from this machine. The workers on a host share one
// copy of them.
func ReadOnly(job *workload.Job) (list []string) {
	for _, in := range job.Inputs {
		if in.ReadOnly && in.Site == "" {
			list = append(list, destination(in))
		}
	}
	return list
}

// destination returns the path of an input in a job's file set.
func destination(in workload.Input) string {
	return path.Clean(filepath.ToSlash(cmp.Or(in.Dst, filepath.Base(in.Src))))
}

// CopiedSize returns the size in bytes of the files in set of which each worker gets its own copy.
func CopiedSize(job *workload.Job, set *staging.Built) (n int64) {
	shared := ReadOnly(job)
	for f := range set.All() {
		if !slices.ContainsFunc(shared, func(at string) bool { return f.Path == at || strings.HasPrefix(f.Path, at+"/") }) {
			n += f.Size
		}
	}
	return n
}

// LargeArguments returns the arguments and the environment if they are too large for a message. They are then sent with
// the input files.
func LargeArguments(job *workload.Job) (wire.Arguments, error) {
	const advice = "put the text in a file, and add --input FILE"

	all := wire.Arguments{Args: job.Args, Env: job.Env}
	for i, list := range [][]string{all.Args, all.Env} {
		for _, text := range list {
			if len(text) <= wire.MaxExecString {
				continue
			}
			what := "an argument"
			if i == 1 {
				name, _, _ := strings.Cut(text, "=")
				what = "the variable " + name
			}
			return wire.Arguments{}, hint.Errorf(fmt.Errorf("%s has %d bytes, but the system limit is %d", what, len(text), wire.MaxExecString), advice)
		}
	}

	size := all.Size()
	if size > wire.MaxExecTotal {
		return wire.Arguments{}, hint.Errorf(fmt.Errorf("the arguments and the environment have %d bytes, but the system limit is %d", size, wire.MaxExecTotal), advice)
	}

	fitsMessage := size <= wire.MaxProgram/2 && max(len(all.Args), len(all.Env)) <= wire.MaxArgs/2
	if fitsMessage {
		return wire.Arguments{}, nil
	}
	return all, nil
}

// ScanProject finds the files of the job's project that are sent. It adds warnings to the job about the files and
// variables that are not sent though the program probably reads them. If no warning describes the files that are left
// out, the result does.
//
// Remote says whether some worker may run on another machine.
func ScanProject(job *workload.Job, remote bool) (leftOut string, err error) {
	job.UnifyInputs()
	job.Project.Omit(job.History)
	if err := job.Project.Scan(); err != nil {
		return "", err
	}

	if !job.Same && !job.Resume { // those use the files of an earlier run
		if job.Request.Spec.Foreign {
			if err := job.Project.CheckForeign(); err != nil {
				return "", err
			}
		}
		if err := cmp.Or(job.Project.CheckSecrets(), job.Project.CheckInputs(), job.Project.CheckParts()); err != nil {
			return "", err
		}
		if text := job.Project.Contents.Added(); text != "" {
			job.Remarks = append(slices.Clip(job.Remarks), text)
		}
	}
	if text := job.Project.Contents.SecretsLeft(job.OwnSecrets); text != "" {
		job.Remarks = append(slices.Clip(job.Remarks), text)
	}

	job.Outputs = slices.Clone(job.Outputs)
	for i, pattern := range job.Outputs {
		job.Outputs[i] = job.Project.Contents.ThroughLinks(pattern)
	}

	job.Warnings = slices.Concat(job.Warnings, job.Project.Contents.Warnings())
	line, likely := job.Project.Contents.Omitted(job.Packages.Supplied()...)
	if likely {
		job.Warnings = append(job.Warnings, line)
	} else {
		leftOut = line
	}
	if text := job.Project.Contents.LargeResults(); text != "" {
		job.Warnings = append(job.Warnings, text)
	}

	if names := missingVariables(job, remote); len(names) > 0 {
		text := fmt.Sprintf("the program may read %s, which is set here but not sent to the workers", strings.Join(names, ", "))
		job.Warnings = append(job.Warnings, hint.Add(text, "add --env "+strings.Join(names, " --env ")))
	}
	return leftOut, nil
}

// missingVariables returns the environment variables of the user's terminal that the program probably
// reads and that some workers do not get. Workers on this machine inherit the environment of this process,
// which in a background session comes from another terminal.
func missingVariables(job *workload.Job, remote bool) []string {
	inheritsNothing := remote || job.Untrusted
	var names []string
	for _, kv := range job.Unsent {
		name, value, _ := strings.Cut(kv, "=")
		if inheritsNothing || os.Getenv(name) != value {
			names = append(names, name)
		}
	}

	if len(names) == 0 {
		return nil
	}
	return job.Project.Contents.Sources.Variables(names)
}

// Warnings returns warnings about the entries of set that cannot be sent or are secret, and about links whose targets are
// not sent. Remote says whether some worker may run on another machine.
func Warnings(job *workload.Job, set *staging.Built, remote bool) (list []string) {
	if len(set.Skipped) > 0 {
		list = append(list, "inputs that cannot be sent are left out: "+shortlist.Of(set.Skipped, 3))
	}

	if remote {
		if names := secrets(job, set); len(names) > 0 {
			list = append(list, hint.Add("these inputs may hold secrets, and are sent to other machines: "+shortlist.Of(names, 3),
				"move them out of the directory of --input, unless the program needs them"))
		}
	}

	switch {
	case len(set.Outside) == 0: // all links have their targets
	case job.Untrusted:
		list = append(list, hint.Add("a sandbox does not get the targets of these symbolic links: "+shortlist.Of(set.Outside, 3),
			"if you trust the project with a target, add --input TARGET or --bind TARGET:ro"))
	case remote:
		list = append(list, hint.Add("these inputs are symbolic links whose targets are not sent and must exist at each site: "+shortlist.Of(set.Outside, 3),
			"to send a target, add --input TARGET"))
	}
	return list
}

// secrets returns the entries of set that hold credentials, and that are sent only because they are inside an input.
func secrets(job *workload.Job, set *staging.Built) (names []string) {
	sources := make(map[string]string) // by destination
	for _, in := range job.Inputs {
		if !in.IsRemote() {
			sources[destination(in)] = in.Src
		}
	}
	if len(sources) == 0 {
		return nil
	}

	for f := range set.All() {
		input := f.Path
		for sources[input] == "" && input != "." {
			input = path.Dir(input)
		}
		if sources[input] == "" || input == f.Path {
			continue
		}

		if project.IsSecret(filepath.Join(sources[input], strings.TrimPrefix(f.Path, input+"/"))) {
			names = append(names, f.Path)
		}
	}
	return names
}
