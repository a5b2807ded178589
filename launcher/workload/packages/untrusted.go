package packages

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/pelletier/go-toml/v2"

	"github.com/zorilla-grid/zorilla/gat/hint"
	"github.com/zorilla-grid/zorilla/gat/lazyregexp"
	"github.com/zorilla-grid/zorilla/launcher/workload/command"
	"github.com/zorilla-grid/zorilla/launcher/workload/packages/pydist"
	"github.com/zorilla-grid/zorilla/launcher/workload/project"
)

// This file has the rules for a project that is not trusted; see [Options.Untrusted].

// trustHint is the hint of the errors that an untrusted project causes.
const trustHint = "if you trust the project, add --build; to run it without its packages, add --packages none"

// errNeedsTrust returns the error for an action that would run code of an untrusted project.
func errNeedsTrust(action string) error {
	return hint.Errorf(fmt.Errorf("%s would run code of the project outside the sandbox", action), trustHint)
}

// distrusts reports whether a file or an environment belongs to an untrusted project. An environment that the user
// has activated is trusted.
func (o *Options) distrusts(path string) bool {
	isActive := func(dir string) bool { return dir != "" && isInside(project.Real(dir), project.Real(path)) }
	return path != "" && o.Untrusted.Contains(path) && !isActive(o.Getenv("VIRTUAL_ENV")) && !isActive(o.Getenv("CONDA_PREFIX"))
}

// mayRun reports whether this process may run a program. For an untrusted project, that must be a program which the
// user's own shell would find. Its location alone says nothing, because a download may extend beyond the project.
func (o *Options) mayRun(program string) bool {
	if !o.Untrusted.IsSet() || !strings.ContainsRune(program, filepath.Separator) {
		return true
	}

	dir := filepath.Dir(program)
	isOnPath := slices.ContainsFunc(filepath.SplitList(o.Getenv("PATH")), func(entry string) bool {
		return filepath.IsAbs(entry) && filepath.Clean(entry) == dir
	})
	isActive := slices.Contains([]string{o.Getenv("VIRTUAL_ENV"), o.Getenv("CONDA_PREFIX")}, filepath.Dir(dir))
	return (isOnPath || isActive) && !o.distrusts(dir) && !o.distrusts(program) // the project can change its links
}

// checkUVCall returns an error if the text of an untrusted project gives uv a package, a file or an index. uv would
// read those with the user's rights.
func (o *Options) checkUVCall(call command.Call, u uvRun) error {
	isTyped := call.Script == "" && call.File(o.Typed) == "" // the first line of a script also becomes part of the command
	values := slices.Concat(u.With, u.WithFiles, u.Index)
	if !o.Untrusted.IsSet() || isTyped || len(values) == 0 {
		return nil
	}
	return hint.Errorf(fmt.Errorf("in a sandbox, a script cannot pass %q to uv", strings.Join(values, " ")), trustHint)
}

// queryDir returns the directory in which to ask an interpreter for its version or settings. Version managers and
// interpreters read files in that directory, so it is not in an untrusted project.
func (o *Options) queryDir(dir string) string {
	if o.Untrusted.IsSet() {
		return string(filepath.Separator)
	}
	return dir
}

// checkEnvironment returns an error if an environment of an untrusted project has a link that leads out of the
// project. Hosts would get the link's target, and a sandbox on this machine would contain it.
func (o *Options) checkEnvironment(dir string) error {
	if !o.distrusts(dir) {
		return nil
	}
	return o.checkLinks(dir)
}

// checkLinks returns an error if a link at or below dir leads out of the project. It follows the links to other
// directories of the project.
func (o *Options) checkLinks(dir string) error {
	if !o.Untrusted.IsSet() || slices.Contains(o.checked, dir) {
		return nil
	}
	top := o.Untrusted.Dir
	queue := []string{filepath.Join(project.Real(filepath.Dir(dir)), filepath.Base(dir))}
	if o.Untrusted.Leaves(dir) || !isInside(top, queue[0]) {
		return errLinkLeaves(dir)
	}
	if !o.Untrusted.Allows(top) { // the directory holds many projects
		top = queue[0]
	}
	root, err := os.OpenRoot(top)
	if err != nil {
		return err
	}
	defer root.Close()
	visit := func(file string, d fs.DirEntry, err error) error {
		if err != nil || d.Type()&fs.ModeSymlink == 0 {
			return err // a directory that cannot be listed may hide a link
		}
		info, err := root.Stat(slashRel(top, file)) // unlike EvalSymlinks, this refuses a detour through /proc/self
		target := project.Real(file)
		switch {
		case errors.Is(err, fs.ErrNotExist), err != nil && o.isBaseInterpreter(file):
		case err != nil:
			return errLinkLeaves(file)
		case info.IsDir() && !slices.ContainsFunc(queue, func(dir string) bool { return isInside(dir, target) && isRealDir(dir) }):
			queue = append(queue, target)
		}
		return nil
	}
	for i := 0; i < len(queue); i++ {
		if err := filepath.WalkDir(queue[i], visit); err != nil && isDir(queue[i]) {
			return err
		}
	}
	o.checked = append(o.checked, dir)
	return nil
}

func errLinkLeaves(link string) error {
	return hint.Errorf(fmt.Errorf("%s is an absolute link or leads out of the project, so a sandbox does not get it", link), "remove the link; "+trustHint)
}

// isRealDir reports whether path is a directory, and not a link to one.
func isRealDir(path string) bool {
	info, err := os.Lstat(path)
	return err == nil && info.IsDir()
}

// isBaseInterpreter reports whether a link in a virtual environment leads to a Python installation outside the
// project, either directly or through another link in its own directory.
func (o *Options) isBaseInterpreter(link string) bool {
	target, _ := os.Readlink(link) // the target is empty if the link has been removed
	isOutside := filepath.IsAbs(target) && filepath.Clean(target) == target && !isInside("/proc", target) && !isInside("/dev", target)
	if filepath.Base(filepath.Dir(link)) != "bin" || !isOutside && filepath.Base(target) != target {
		return false
	}
	program, err := filepath.EvalSymlinks(link)
	if err != nil {
		return false
	}
	library, _ := fs.Glob(os.DirFS(filepath.Join(program, "..", "..")), "lib*/py*/os.py") // the pattern is valid
	return len(library) > 0 && !o.Untrusted.Contains(program) && strings.HasPrefix(filepath.Base(program), "py")
}

// isUntrusted reports whether an untrusted project decides which packages a source has.
func (o *Options) isUntrusted(s source) bool {
	switch s := s.(type) {
	case *withSource, nodeRuntime:
		return false
	case *standInSource:
		return o.isUntrusted(s.source)
	case *activatedSource:
		return o.isUntrusted(s.env)
	case *condaEnvSource:
		return o.distrusts(s.prefix) || o.distrusts(s.venv)
	case *pythonSource:
		if s.kind == environment {
			return o.distrusts(s.path)
		}
	}
	return o.Untrusted.IsSet()
}

// checkFile returns an error if the source is untrusted, and names a local file outside the project. The file may
// be given as a URL. Any other URL is no error.
func (w *preparation) checkFile(path string) error {
	path = pydist.PathOfURL(path)
	if !w.untrusted || path == "" || strings.Contains(path, "://") && !isFile(path) || isInside(project.Real(w.dir), project.Real(path)) {
		return nil
	}
	return w.opts.Untrusted.Check(path)
}

// getenv returns the value of a variable that one of the project's files names. An untrusted project gets only
// the variables of --env.
func (w *preparation) getenv(name string) string {
	value := w.opts.Getenv(name)
	if value == "" || !w.opts.Untrusted.IsSet() || slices.Contains(w.opts.GrantedVariables, name) {
		return value
	}
	if !slices.Contains(w.withheld, name) {
		w.withheld = append(w.withheld, name)
	}
	return ""
}

// run lets the source prepare the set. It reports the variables that an untrusted project did not get.
func (w *preparation) run() error {
	err := w.source.prepare(w)
	text := "the project's package files do not get your variables in a sandbox: " + strings.Join(w.withheld, ", ")
	advice := "if you trust the project with them, add --env " + strings.Join(w.withheld, " --env ")
	switch {
	case len(w.withheld) > 0 && err != nil:
		return hint.Errorf(fmt.Errorf("%s: %s: %w", w.source.label(), text, err), "%s", advice)
	case len(w.withheld) > 0:
		w.warn(hint.Add(text, advice))
	case err != nil:
		err = fmt.Errorf("%s: %w", w.source.label(), err)
		if w.Image != "" || w.IsFallback() || w.opts == nil {
			return err
		}
		return w.opts.withDoubt(err)
	}
	return nil
}

var (
	// neededByUV matches the names of the variables that uv needs to find Python and to reach a registry.
	neededByUV = lazyregexp.New(`(?i)^(PATH|PATHEXT|HOME|USERPROFILE|SYSTEMROOT|(LOCAL)?APPDATA|TMP|TEMP|TMPDIR|NETRC|NO_COLOR|LD_LIBRARY_PATH|\w+_PROXY|(XDG|UV|SSL|PYENV|ASDF|MISE)_\w+)$`)
	// remoteInclude matches a line of a requirements file that includes a file from a URL.
	remoteInclude = lazyregexp.New(`(?i)(?:^|\s)(-r|-c|--requirement|--constraint)\W*https?:`)
	// uvSettings matches the settings of uv that change which packages it chooses.
	uvSettings = lazyregexp.New(`(?m)^\s*(\[\[(tool\.uv\.)?index\]\]|(extra-)?index-url|find-links|exclude-newer|resolution|prerelease)`)
)

// noBuilds is a variable that stops Python before it runs any code. uv ignores --no-build for editable packages.
// It can still inspect interpreters, because it runs them with -I, which ignores the variable.
const noBuilds = "PYTHONHASHSEED=builds-are-disabled"

// restrictUV makes uv ignore the settings and the interpreters of an untrusted project, and prevents builds. The
// lists are the files that name the packages.
func (w *preparation) restrictUV(lists []string) error {
	o := w.opts
	if !o.Untrusted.IsSet() {
		return nil
	}
	for _, file := range slices.DeleteFunc(slices.Clone(lists), func(file string) bool { return !isFile(file) }) {
		if !isInside(o.Untrusted.Dir, file) || o.Untrusted.Leaves(file) {
			if err := w.checkFile(file); err != nil {
				return err
			}
		}
		if text, _ := readSmall(file); remoteInclude.Match(text) { // uv reports an unreadable file
			return hint.Errorf(fmt.Errorf("%s includes a list from a URL, which cannot be checked for a sandbox", file), trustHint)
		}
	}
	if s, ok := w.source.(*pythonSource); !ok || s.kind == requirements {
		for _, file := range []string{o.nearest("uv.toml"), o.nearest("pyproject.toml")} {
			if uvSettings.MatchString(readScript(file)) {
				w.warn(hint.Add(fmt.Sprintf("the settings for uv in %s are ignored in a sandbox, so workers may get other packages", filepath.Base(file)),
					"if you trust the project, add --build"))
			}
		}
	}
	w.uv.env = slices.DeleteFunc(w.uv.env, func(kv string) bool {
		name, _, _ := strings.Cut(kv, "=")
		return !neededByUV.MatchString(name) && !slices.Contains(o.GrantedVariables, name) || slices.Contains(w.withheld, name)
	})
	config := "UV_NO_CONFIG=1"
	for _, file := range append(configFiles("uv/uv.toml"), os.Getenv("UV_CONFIG_FILE")) {
		if isFile(file) {
			config = "UV_CONFIG_FILE=" + file
		}
	}
	w.uv.env = append(w.uv.env, config, "UV_SYSTEM_PYTHON=1", noBuilds)
	return nil
}

// lockUntrustedScript locks the inline dependencies of a script. Unlike "uv export --script", it neither obeys the
// script's settings nor runs an interpreter from the script's directory.
func (s *pythonSource) lockUntrustedScript(w *preparation, version string) ([]lockedPackage, error) {
	text, err := s.text()
	if err != nil {
		return nil, err
	}
	var metadata struct {
		Dependencies []string
		Tool         struct{ UV map[string]any }
	}
	if err := toml.Unmarshal([]byte(strings.ReplaceAll(string(text), "\n#", "\n")), &metadata); err != nil {
		return nil, fmt.Errorf("read the inline metadata: %w", err)
	}
	if len(metadata.Tool.UV) > 0 {
		return nil, hint.Errorf(errors.New("the script has settings for uv, which cannot be used in a sandbox"), trustHint)
	}
	if slices.ContainsFunc(metadata.Dependencies, func(line string) bool { return remoteInclude.MatchString(line) }) {
		return nil, errors.New("a dependency of the script is not a package")
	}
	return w.compileList(version, metadata.Dependencies)
}
