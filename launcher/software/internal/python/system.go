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
	"github.com/zorilla-grid/zorilla/gat/x/usershell"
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
	Missing   []string // those of the requested modules that cannot be imported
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

// pythonLine matches a "#!" line that names Python by its path, and captures that path.
var pythonLine = lazyregexp.New(`^#! *(/\S*/python[\d.]*)\s`)

// localInterpreter returns the path of the Python that the command would start on this machine, or "". Unlike
// [Finder.pythonInterpreter], it obeys the "#!" line of a trusted script that the user starts.
func (finder *Finder) localInterpreter() string {
	if finder.Typed != "" && !finder.Untrusted.IsSet() {
		m := pythonLine.FindStringSubmatch(finder.ReadScript(localfs.Absolute(finder.Dir, finder.Typed)))
		if m != nil && localfs.IsFile(m[1]) {
			return m[1]
		}
	}
	path, _ := finder.pythonInterpreter()
	return path
}

// systemPython describes the Python that the command would use on this machine without any environment.
func (finder *Finder) systemPython() *interpreter {
	if finder.system == nil {
		found := finder.describePython(finder.localInterpreter(), nil)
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
	modules := finder.readProgram().modules
	if len(modules) == 0 {
		return
	}
	program := finder.localInterpreter()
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

// A program is the Python code that a command runs.
type program struct {
	code     string   // the text of all its files, without comment lines and docstrings
	modules  []string // the modules from outside the project that it imports
	dirs     []string // those of the modules that are also directories of the project, such as namespace packages
	compiled []string // the paths of the project's compiled modules that it may import
}

const longString = `"""(?s:.*?)"""|'''(?s:.*?)'''`

// commentOrString matches a comment or a string in Python code. It captures a comment or a long string that starts its
// line. The other matches keep the quotes inside them from being taken for the start of a docstring.
var commentOrString = lazyregexp.New(`(?m)(^[ \t]*(?:#.*|[rRuU]?(?:` + longString + `)))|#.*|` + longString +
	`|"(?:\\.|[^"\\\n])*"|'(?:\\.|[^'\\\n])*'`)

// withoutDocumentation returns Python code without its comment lines and docstrings, whose examples often have imports.
func withoutDocumentation(code string) string {
	var kept strings.Builder
	from := 0
	for _, m := range commentOrString.FindAllStringSubmatchIndex(code, -1) {
		if isDocumentation := m[2] >= 0; isDocumentation {
			kept.WriteString(code[from:m[0]])
			from = m[1]
		}
	}
	return kept.String() + code[from:]
}

// readProgram reads the command's Python scripts, and the modules beside them that they import.
func (finder *Finder) readProgram() program {
	type code struct{ text, dir string }
	queue := []code{{finder.Calls.Text(), finder.Dir}}
	seen := make(map[string]bool)
	read := func(files []string, dir string) {
		for _, file := range files {
			if !seen[file] {
				seen[file] = true
				queue = append(queue, code{withoutDocumentation(finder.ReadScript(file)), dir})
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
	var all strings.Builder
	var dirs, compiled []string
	for i := 0; i < len(queue) && i < maxFiles; i++ {
		all.WriteString(queue[i].text + "\n")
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
			if len(files) == 0 && localfs.IsDir(path) {
				dirs = append(dirs, name)
			}
			read(files, queue[i].dir)
		}
	}

	compiled = slices.DeleteFunc(compiled, func(file string) bool { return !finder.Untrusted.MayRead(file) })
	return program{
		code:     all.String(),
		modules:  slices.Sorted(maps.Keys(outside)),
		dirs:     dirs,
		compiled: slices.Compact(slices.Sorted(slices.Values(compiled))),
	}
}

// compareList stores the versions of the source's list, which each run compares with the packages that it uses. It also
// warns about all versions that differ from those of this machine, if the command would run there without an environment.
func (s *packageSource) compareList(set *wheelSet, list []LockedPackage) {
	if !s.hasList() && s.kind != scriptList {
		return
	}

	listing := &source.Listing{From: s.Label(), Versions: make(map[string]string), Advice: s.adviceOnVersions()}
	installed := s.systemVersions()
	var differences []string
	for _, p := range list {
		name := pydist.Normalize(p.Name)
		listing.Versions[name] = p.Version
		areKnown := installed[name] != "" && p.Version != ""
		if areKnown && !pydist.SameVersion(installed[name], p.Version) {
			differences = append(differences, fmt.Sprintf("%s %s instead of %s", name, p.Version, installed[name]))
		}
	}

	set.Set.Listing = listing
	if len(differences) > 0 {
		text := fmt.Sprintf("%s gives workers other versions than your Python has: %s", listing.From, format.SomeOf(differences))
		set.Warn(hint.Add(text, listing.Advice))
	}
}

// adviceOnVersions returns the hint for a list that has other versions than the Python of this machine.
func (s *packageSource) adviceOnVersions() string {
	path := usershell.Quote(localfs.SlashRel(s.o.Dir, s.path))
	const allow = "to send your versions, allow them in %s; to use the listed ones, %s, or activate an environment that has them"
	switch s.kind {
	case scriptList:
		return fmt.Sprintf(allow, path, "start the script with uv run")
	case requirements:
		return fmt.Sprintf(allow, path, "add --packages "+path)
	case uvLock:
		return "to use the locked versions here too, start the program with uv run; to accept the difference, add --packages " + path
	default:
		return "activate an environment that has the locked versions, or accept them with --packages " + path
	}
}

// loadsSystemPackages reports whether a local run is known to work with packages of [Finder.systemPython].
func (finder *Finder) loadsSystemPackages() bool {
	return slices.ContainsFunc(finder.Used(), func(u source.Use) bool { return u.Kind == source.SystemPackage })
}

// checkInactive compares a virtual environment that workers get although it is not active with the Python that the
// command would use on this machine.
func (finder *Finder) checkInactive(dir string) error {
	if !finder.loadsSystemPackages() {
		return nil
	}
	if err := finder.CheckEnvironment(dir); err != nil {
		return err
	}
	env, err := pydist.Open(dir)
	if err != nil {
		return err
	}

	listing := &source.Listing{
		From:     filepath.Base(dir),
		Versions: pydist.Versions([]string{env.Site}),
		Advice: fmt.Sprintf("to use the environment here too, run %s; to send the versions of your Python, list the packages in requirements.txt",
			usershell.Current().Activate(BinOf(dir))),
	}
	return finder.Check(finder.Compare(listing))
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
