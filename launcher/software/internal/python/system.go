package python

import (
	"context"
	_ "embed"
	"encoding/json"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strings"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/gat/x/lazyregexp"
	"github.com/zorilla-grid/zorilla/launcher/format"
	"github.com/zorilla-grid/zorilla/launcher/software/internal/localfs"
	"github.com/zorilla-grid/zorilla/launcher/software/internal/pydist"
	"github.com/zorilla-grid/zorilla/launcher/software/internal/source"
)

// An interpreter describes a Python on this machine.
type interpreter struct {
	Version   string   // such as "3.12"
	Dirs      []string // the directories of its installed packages
	Installed []string // those of the requested modules that are not part of Python or of the project
}

//go:embed describe.py
var describeScript string

// describePython runs the Python at the path program to describe it. The result is empty if that fails.
func (finder *Finder) describePython(program string, modules []string) (found interpreter) {
	args := append([]string{"-B", "-c", describeScript}, modules...)
	if finder.Untrusted.IsSet() {
		args = append([]string{"-E"}, args...) // PYTHONPATH may name the project
	}
	out, err := finder.Tools.Query(context.Background(), finder.Dir, program, args...)
	if err != nil || json.Unmarshal([]byte(out), &found) != nil {
		return interpreter{}
	}
	return found
}

// systemPython describes the Python that the command would use on this machine without any environment.
func (finder *Finder) systemPython() *interpreter {
	if finder.system == nil {
		program, _ := finder.pythonInterpreter()
		found := finder.describePython(program, nil)
		finder.system = &found
	}
	return finder.system
}

// WarnAboutSystemPackages warns if the command imports packages that are installed outside of any environment.
// Such packages are not sent, because the same Python also holds the packages of the operating system.
func (finder *Finder) WarnAboutSystemPackages() {
	if !finder.HasOtherMachines() || len(finder.With) > 0 || !finder.IsUsed() {
		return
	}
	modules, _ := finder.importedModules()
	if len(modules) == 0 {
		return
	}
	program, _ := finder.pythonInterpreter()
	if installed := finder.describePython(program, modules).Installed; len(installed) > 0 {
		text := fmt.Sprintf("the packages of %s are not sent, so other machines use their own version of %s, if they have one", program, format.SomeOf(installed))
		finder.Warn(hint.Add(text, "list the packages in requirements.txt, or install them in an environment: python3 -m venv .venv"))
	}
}

// importStatement matches an import in Python code, or the option -m of the interpreter.
var importStatement = lazyregexp.New(`(?m)(?:^|[;:"']|-c )[ \t]*(?:from +(\w+)[\w.]* +import\b|import +([\w., ]+))|python[\d.]* +-m +(\w+)`)

// importsOf returns the top-level modules that Python code imports.
func importsOf(code string) (modules []string) {
	for _, m := range importStatement.FindAllStringSubmatch(code, -1) {
		for name := range strings.SplitSeq(m[1]+m[2]+m[3], ",") {
			name, _, _ = strings.Cut(strings.ReplaceAll(strings.TrimSpace(name), ".", " "), " ")
			if name != "" {
				modules = append(modules, name)
			}
		}
	}
	return modules
}

// importedModules returns the modules from outside the project that the command's Python scripts import, directly
// or through the modules beside them. It also returns the paths of the project's compiled modules that they may import.
func (finder *Finder) importedModules() (modules, compiled []string) {
	type code struct{ text, dir string }
	queue := []code{{finder.Calls.Text(), finder.Dir}}
	seen := make(map[string]bool)
	read := func(files []string, dir string) {
		for _, file := range files {
			if !seen[file] {
				seen[file] = true
				queue = append(queue, code{finder.ReadScript(file), dir})
			}
		}
	}

	for _, call := range finder.Calls {
		if !slices.ContainsFunc(call.Words, source.Python.HasWord) || call.Plain {
			continue
		}
		read([]string{call.Script}, call.Dirs[0]) // it may have the code in a here-document
		for _, word := range call.Words {
			if file := call.File(word); strings.HasSuffix(word, ".py") || slices.Contains(call.Programs(), word) {
				read([]string{file}, filepath.Dir(file))
			}
		}
	}

	const maxFiles = 200
	outside := make(map[string]bool)
	for i := 0; i < len(queue) && i < maxFiles; i++ {
		for _, name := range importsOf(queue[i].text) {
			path := filepath.Join(queue[i].dir, name)
			files, _ := filepath.Glob(filepath.Join(path, "*.py")) // an invalid pattern matches nothing
			if localfs.IsFile(path + ".py") {
				files = append(files, path+".py")
			}
			inPackage, _ := filepath.Glob(filepath.Join(path, "*.so"))
			tagged, _ := filepath.Glob(path + ".*so") // NAME.so or NAME.TAG.so
			compiled = slices.Concat(compiled, inPackage, tagged)
			if len(files) == 0 {
				outside[name] = true
			}
			read(files, queue[i].dir)
		}
	}

	compiled = slices.DeleteFunc(compiled, func(file string) bool { return !finder.Untrusted.MayRead(file) })
	return slices.Sorted(maps.Keys(outside)), slices.Compact(slices.Sorted(slices.Values(compiled)))
}

// warnAboutOtherVersions warns if a list gives workers other versions than the command would use on this
// machine, where it runs without an environment.
func (prep *Preparer) warnAboutOtherVersions(list []LockedPackage, installed map[string]string) {
	var differences []string
	for _, p := range list {
		if here := installed[p.Name]; here != "" && p.Version != "" && here != p.Version {
			differences = append(differences, fmt.Sprintf("%s %s instead of %s", p.Name, p.Version, here))
		}
	}
	if len(differences) > 0 {
		text := fmt.Sprintf("%s gives workers other versions than your Python has: %s", prep.From, format.SomeOf(differences))
		prep.Warn(hint.Add(text, "to choose the versions, install them in an environment and activate it: python3 -m venv .venv"))
	}
}

// usesSystemPackages reports whether a virtual environment also has the packages of its base Python.
func usesSystemPackages(dir string) bool {
	return dir != "" && seesBasePackages.MatchString(localfs.ReadScript(filepath.Join(dir, "pyvenv.cfg")))
}

// warnAboutBasePackages warns about the packages that a virtual environment takes from its base Python.
func (prep *Preparer) warnAboutBasePackages(env *pydist.Env) {
	base := pydist.Versions(prep.o.describePython(filepath.Join(BinOf(env.Prefix), "python"), nil).Dirs)
	maps.DeleteFunc(base, func(name, _ string) bool { return env.Named(name) != nil })
	if len(base) > 0 {
		text := fmt.Sprintf("the virtual environment %s also uses the packages of its base Python, which are not sent: %s; other machines use their own, if they have them",
			filepath.Base(env.Prefix), format.SomeOf(slices.Sorted(maps.Keys(base))))
		prep.Warn(hint.Add(text, "to send a package, run pip install --ignore-installed NAME in the environment"))
	}
}

// Settings in the pyvenv.cfg of a virtual environment.
var (
	seesBasePackages = lazyregexp.New(`(?mi)^include-system-site-packages *= *true`)
	pythonHome       = lazyregexp.New(`(?m)^home *= *(.*?)\r?$`)
)

// settingsOf returns the text of the pyvenv.cfg in dir, or "" if that is not a virtual environment that may be read.
func (finder *Finder) settingsOf(dir string) string {
	if !isVirtualEnvironment(dir) || finder.CheckEnvironment(dir) != nil {
		return ""
	}
	return localfs.ReadScript(filepath.Join(dir, "pyvenv.cfg"))
}

// SharedBase returns the directory of the base Python whose packages a virtual environment also has, or "".
func (finder *Finder) SharedBase(dir string) string {
	cfg := finder.settingsOf(dir)
	if home := pythonHome.FindStringSubmatch(cfg); home != nil && seesBasePackages.MatchString(cfg) {
		return filepath.Dir(home[1])
	}
	return ""
}
