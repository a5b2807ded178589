package libraries

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/zorilla-grid/zorilla/gat/x/bytesize"
	"github.com/zorilla-grid/zorilla/launcher/format"
	"github.com/zorilla-grid/zorilla/launcher/internal/command"
	"github.com/zorilla-grid/zorilla/launcher/software/internal/localfs"
	"github.com/zorilla-grid/zorilla/launcher/software/internal/source"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/executor/install"
	"github.com/zorilla-grid/zorilla/pilot/executor/runtimes/native"
)

// Installed holds the compiled programs of this machine's distribution that the command starts, and their shared
// libraries. Its fields are exported for gob.
type Installed struct {
	Commands  []Library // the Name of a program is the one by which the command calls it
	Libraries []Library
}

// FindInstalled returns the fallback for the distribution's programs that the command may start, or nil if there are
// none. Room limits the size of the needs, in bytes. A program whose libraries do not fit is not sent.
func FindInstalled(o *source.FallbackOptions, room int) (source.Source, *wire.Needs) {
	return findInstalled(o, room, isOfDistribution)
}

// findInstalled is [FindInstalled] for a distribution whose files are those that isOfSystem accepts.
func findInstalled(o *source.FallbackOptions, room int, isOfSystem func(path string) bool) (source.Source, *wire.Needs) {
	if o.Local {
		return nil, nil
	}

	s := new(Installed)
	needs := &wire.Needs{Lenient: o.MayRun(source.EnvironmentChanger.MatchString)}
	loader := native.NewLoader(o.Dir, o.LibraryPath)
	limit(loader, o.Untrusted, filepath.SplitList(o.LibraryPath), o.Warn)
	for _, name := range o.Calls.NamesOnPath() {
		program := installedProgram(o, name, isOfSystem)
		if program == nil {
			continue
		}

		more := *needs
		more.Installed = append(slices.Clip(needs.Installed), wire.Installed{
			Binary:  program.Binary,
			Package: format.CondaPackage(name),
			Starter: command.PassesOnFailures(name),
		})
		var added []Library
		for _, f := range loader.Resolve([]*native.File{program}).Libraries {
			if indexOf(s.Libraries, f.Name) < 0 {
				more.Libraries = append(slices.Clip(more.Libraries), f.Binary)
				added = append(added, libraryOf(f))
			}
		}

		hasTooManyItems := len(more.Installed)+len(more.Libraries) > wire.MaxLacks
		if hasTooManyItems || more.Validate() != nil || more.Size() > room {
			continue
		}
		needs = &more
		s.Commands = append(s.Commands, libraryOf(program))
		s.Libraries = append(s.Libraries, added...)
	}

	if len(s.Commands) == 0 {
		return nil, nil
	}
	return s, needs
}

// installedProgram returns the program that the command calls by name, or nil if hosts must not get it unasked.
func installedProgram(o *source.FallbackOptions, name string, isOfSystem func(string) bool) *native.File {
	isApp := o.Runtime == "command" && name == o.Calls[0].Words[0]
	word := name
	if isApp && filepath.IsAbs(o.Typed) && filepath.Base(o.Typed) == name {
		word = o.Typed
	}
	file, err := exec.LookPath(word)
	if err != nil || !isOfSystem(file) {
		return nil
	}
	real, err := filepath.EvalSymlinks(file)
	if err != nil || !isOfSystem(real) {
		return nil
	}

	if command.IsBoundToHost(name) || command.IsBoundToHost(filepath.Base(real)) {
		return nil
	}
	if info, err := os.Stat(real); err != nil || info.Mode()&(fs.ModeSetuid|fs.ModeSetgid) != 0 {
		return nil
	}
	if _, isInput := o.WorkerPath(file); isInput {
		return nil
	}

	f, err := native.Read(real)
	if err != nil || f.Machine == "" || slices.ContainsFunc(f.Imports, marksToolOfHost) {
		return nil
	}
	f.Name = name
	f.Optional = !isApp // a script may test for the program, or ignore its failure
	return f
}

// marksToolOfHost reports whether a program that imports a library is a tool of Java, of logins or of a scheduler.
func marksToolOfHost(im wire.Import) bool {
	name, _, _ := strings.Cut(im.Name, ".")
	return slices.Contains([]string{"libjli", "libpam", "libslurm", "libslurmfull", "libpbs", "libtorque"}, name)
}

// distributionDirs are the directories in which a distribution installs programs.
var distributionDirs = strings.Fields("/bin /sbin /lib /lib64 /usr/bin /usr/sbin /usr/games /usr/lib /usr/lib64 /usr/libexec /usr/share")

// isOfDistribution reports whether the system's package manager controls the directory of a file. Programs elsewhere,
// as in /opt, /usr/local and a vendor's directory in /usr, may have a license that is limited to this machine.
func isOfDistribution(file string) bool {
	return slices.ContainsFunc(distributionDirs, func(dir string) bool { return strings.HasPrefix(file, dir+"/") })
}

func (in *Installed) Label() string { return "installed programs" }

func (in *Installed) Programs() source.Programs { return source.NoPrograms }

// Identify implements [source.Source].
func (in *Installed) Identify(w io.Writer) error {
	fmt.Fprintf(w, "%#v", *in)
	return nil
}

// Condition implements [source.Fallback].
func (in *Installed) Condition() string {
	var names []string
	for _, program := range in.Commands {
		names = append(names, program.Name)
	}
	return fmt.Sprintf("if a host lacks %s, send it from this machine with its libraries", strings.Join(names, " or "))
}

// Plan implements [source.Source].
func (in *Installed) Plan(w *source.Plan) error {
	const bin = install.Tree + "/" + wire.InstalledDir
	chmod := []string{"chmod", "755"}
	var names []string
	var size int64
	libraries := 0

	for _, item := range slices.Compact(slices.Clone(w.Lacks)) {
		name, isProgram := strings.CutPrefix(item, wire.InstalledDir+"/")
		list := in.Libraries
		dst := path.Join(wire.InstalledDir, install.LibrariesBeside, name)
		if isProgram {
			list = in.Commands
			dst = item
		}
		i := indexOf(list, name)
		if i < 0 {
			return fmt.Errorf("the job has no item %.64q", item)
		}

		size += addCopy(w, list[i], dst)
		if isProgram {
			names = append(names, name)
			chmod = append(chmod, bin+"/"+name)
		} else {
			libraries++
		}
	}
	if len(names) == 0 {
		return errors.New("the request names no program")
	}

	withUtilities := []string{"PATH={PATH}:/usr/bin:/bin"} // the site's setup may have replaced the PATH
	w.AddSteps(
		install.Step{Argv: []string{"mv", wire.InstalledDir, install.Tree}, Env: withUtilities},
		install.Step{Argv: chmod, Env: withUtilities},
	)

	w.Recipe.Env = []string{"PATH={PATH}:" + bin} // last, so that a module which the command loads takes precedence
	note := "a host lacks " + strings.Join(names, ", ") + ", so it gets your copy"
	if libraries > 0 {
		const beside = "$ORIGIN/" + install.LibrariesBeside
		w.Recipe.Env = append(w.Recipe.Env, "LD_LIBRARY_PATH+="+beside+":{LD_LIBRARY_PATH}", "LD_LIBRARY_PATH?="+beside)
		note += fmt.Sprintf(" with %d shared library %s", libraries, format.Plural(libraries, "file"))
	}
	w.Set.Note = fmt.Sprintf("%s (%s)", note, bytesize.Format(size))
	return nil
}

// libraryOf describes a file as it is now.
func libraryOf(f *native.File) Library {
	return Library{Name: f.Name, Path: f.Path, Own: f.Own, Stamp: localfs.Stamp(f.Path)}
}
