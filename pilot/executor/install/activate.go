package install

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/zorilla-grid/zorilla/pilot/host/loginenv"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

// Activation scripts run during the installation, but they must extend the variables of each worker, whose
// values are not known yet. The scripts therefore run twice. The first run shows which variables they change.
// In the second run each of those variables has a marker as its value, which shows where the old value goes.

// activationTimeout limits one run of all activation scripts.
const activationTimeout = 2 * time.Minute

// sourceScripts is a shell script that sources its arguments after the first, which is a directory. It saves the
// environment in the files "before" and "after" there. The file "script" names the script that is running.
//
// Many scripts end with a test that is false. A nonzero status is therefore a failure only if the script has
// also written to standard error.
const sourceScripts = `_zorilla_dir=$1
shift
_zorilla_env() { command -p env -0 2>/dev/null || ` + loginenv.PerlEnv + `; }
_zorilla_env >"$_zorilla_dir/before"
for _zorilla_script; do
	printf %s "${_zorilla_script##*/}" >"$_zorilla_dir/script"
	set +eu --
	. "$_zorilla_script" 2>"$_zorilla_dir/stderr"
	[ $? = 0 ] || [ ! -s "$_zorilla_dir/stderr" ] || exit 1
done
_zorilla_env >"$_zorilla_dir/after"`

// preferBash is a shell script that runs the script $0 with bash, for which conda's scripts are written. It uses
// sh on a host without bash.
const preferBash = `exec "$(command -v bash || echo sh)" -c "$0" activate "$@"`

// shellVariables are changed by the shell itself.
var shellVariables = []string{"_", "SHLVL", "PWD", "OLDPWD"}

// activate returns the variables with which a conda environment is activated, in the form that [Environ] applies.
func (p *Place) activate(ctx context.Context, r *Recipe, files string, run Run) ([]string, error) {
	if r.Activate == "" {
		return nil, nil
	}

	dir := p.expand([]string{r.Activate}, files)[0]
	prefix := filepath.Join(dir, "..", "..", "..")
	if _, inside := p.nameOf(prefix); p.store.Untrusted && !inside {
		return nil, errors.New("invalid package recipe: the activation scripts are outside the packages")
	}

	declared, err := p.declaredVariables(prefix)
	if err != nil {
		return nil, err
	}
	scripts := p.filesIn(dir, ".sh")
	if len(scripts) == 0 {
		return declared, nil
	}

	env := append(p.expand(r.Env, files), declared...)
	plain, err := p.source(ctx, scripts, env, run)
	if err != nil {
		return nil, err
	}

	markers := filepath.Join(p.path, tempName, "markers")
	for _, name := range slices.Concat(plain.changed(), p.unsetNames(scripts)) {
		if name != "PATH" {
			env = append(env, name+"="+marker(markers, name))
		}
	}
	marked, err := p.source(ctx, scripts, env, run)
	if err != nil && ctx.Err() == nil { // a script may reject a marker
		marked = effect{}
	} else if err != nil {
		return nil, err
	}
	return append(declared, assignments(plain, marked, markers)...), nil
}

// filesIn returns the sorted paths of the files in dir that have the extension.
func (p *Place) filesIn(dir, extension string) (paths []string) {
	entries, _ := p.readDir(dir) // most environments have no such directory
	for _, entry := range entries {
		if filepath.Ext(entry.Name()) == extension {
			paths = append(paths, filepath.Join(dir, entry.Name()))
		}
	}
	return paths
}

// declaredVariables returns the variables that the conda environment in prefix declares: those of its packages,
// and then those of "conda env config vars".
func (p *Place) declaredVariables(prefix string) (env []string, err error) {
	var state struct {
		Values map[string]string `json:"env_vars"`
	}
	for _, file := range p.filesIn(filepath.Join(prefix, "etc", "conda", "env_vars.d"), ".json") {
		err = errors.Join(err, p.readJSON(file, &state.Values))
	}
	err = errors.Join(err, p.readJSON(filepath.Join(prefix, "conda-meta", "state"), &state))
	for _, name := range slices.Sorted(maps.Keys(state.Values)) {
		if value := state.Values[name]; value != "***unset***" { // conda's mark for a removed declaration
			env = append(env, name+"="+value)
		}
	}
	return env, err
}

// nameOf returns a path relative to the place's directory, and reports whether it is below that directory.
func (p *Place) nameOf(path string) (name string, inside bool) {
	return strings.CutPrefix(filepath.Clean(path), filepath.Clean(p.path)+string(filepath.Separator))
}

// readDir returns the entries of a directory, with the same restriction as [Place.readFile].
func (p *Place) readDir(dir string) ([]fs.DirEntry, error) {
	name, inside := p.nameOf(dir)
	if !inside {
		return os.ReadDir(dir) //nolint:forbidigo // only a trusted recipe may name a directory of the host
	}
	root, err := disk.OpenRoot(p.path)
	if err != nil {
		return nil, err
	}
	defer root.Close()
	return fs.ReadDir(disk.FS{Dir: root}, name)
}

// readFile returns the content of a file. A path below the place's directory must not lead out of it, because an
// installer in a sandbox may have made a link to a file that the sandbox hides.
func (p *Place) readFile(path string) ([]byte, error) {
	if name, inside := p.nameOf(path); inside {
		return disk.ReadSmallFile(p.path, name)
	}
	return os.ReadFile(path) //nolint:forbidigo // see readDir
}

// readJSON decodes a file into v, if the file exists.
func (p *Place) readJSON(file string, v any) error {
	data, err := p.readFile(file)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err == nil {
		err = json.Unmarshal(data, v)
	}
	if err != nil {
		return fmt.Errorf("read the variables in %s: %w", filepath.Base(file), err)
	}
	return nil
}

// unsetNames returns the variables that the scripts may unset. A run does not show that for a variable that the
// host lacks.
func (p *Place) unsetNames(scripts []string) (names []string) {
	const nameCharacters = "ABCDEFGHIJKLMNOPQRSTUVWXYZ_0123456789"
	for _, script := range scripts {
		text, _ := p.readFile(script) // the shell has reported an unreadable script
		for line := range strings.Lines(string(text)) {
			_, rest, _ := strings.Cut(line, "unset ")
			for word := range strings.FieldsSeq(strings.ReplaceAll(rest, ";", " ")) {
				if strings.Trim(word, nameCharacters) == "" {
					names = append(names, word)
				}
			}
		}
	}
	return names
}

// An effect holds the environment before and after one run of the activation scripts.
type effect struct{ before, after map[string]string }

// source runs the activation scripts with the additional variables in env.
func (p *Place) source(ctx context.Context, scripts, env []string, run Run) (effect, error) {
	temp, err := disk.OpenRoot(filepath.Join(p.path, tempName))
	if err != nil {
		return effect{}, fmt.Errorf("an installer has replaced the directory for temporary files: %w", err)
	}
	defer temp.Close()
	base := "activate-" + rand.Text()
	if err := temp.Mkdir(base, 0o700); err != nil {
		return effect{}, err
	}

	dir := filepath.Join(p.path, tempName, base)
	read := func(name string) string {
		data, _ := p.readFile(filepath.Join(dir, name)) // a file is missing if the shell has ended early
		return string(data)
	}
	ctx, cancel := context.WithTimeoutCause(ctx, activationTimeout, fmt.Errorf("timed out after %v", activationTimeout))
	defer cancel()
	err = run(ctx, append([]string{"sh", "-c", preferBash, sourceScripts, dir}, scripts...), env)
	output := strings.Join(strings.Fields(read("stderr")), " ")
	const maxOutput = 300
	switch {
	case err == nil && read("after") != "":
		return effect{variablesOf(read("before")), variablesOf(read("after"))}, nil
	case ctx.Err() != nil:
		err = context.Cause(ctx)
	case output != "":
		err = errors.New(output[max(0, len(output)-maxOutput):])
	case err == nil:
		err = errors.New("it ends the shell")
	}
	return effect{}, fmt.Errorf("the activation script %s failed: %w", read("script"), err)
}

// variablesOf parses the output of "env -0".
func variablesOf(text string) map[string]string {
	variables := make(map[string]string)
	for kv := range strings.SplitSeq(text, "\x00") {
		if name, value, ok := strings.Cut(kv, "="); ok && !slices.Contains(shellVariables, name) {
			variables[name] = value
		}
	}
	return variables
}

// changed returns the sorted names of the variables that were set, changed or removed.
func (e effect) changed() []string {
	names := slices.AppendSeq(slices.Collect(maps.Keys(e.before)), maps.Keys(e.after))
	names = slices.DeleteFunc(names, func(name string) bool { return e.before[name] == e.after[name] })
	slices.Sort(names)
	return slices.Compact(names)
}

// marker returns the value that stands for a worker's own value of a variable. It is a path in the temporary
// directory dir, because a script may create the directory that a variable names.
func marker(dir, name string) string { return dir + "/" + name + ".old" }

// assignments returns the changes of the activation scripts in the form that [Environ] applies. The arguments
// are the effects of a run with the host's values and of a run with the markers in dir.
func assignments(plain, marked effect, dir string) (env []string) {
	for _, name := range plain.changed() {
		old := plain.before[name]
		value := plain.after[name]
		placeholder := "{" + name + "}"
		pattern := strings.ReplaceAll(marked.after[name], marker(dir, name), placeholder)
		switch {
		case name == "PATH":
			env = append(env, "PATH="+pathPattern(old, value))
		case !strings.Contains(pattern, placeholder) || strings.Contains(pattern, dir):
			env = append(env, name+"="+value)
		case old == "":
			env = append(env, name+"+="+pattern, name+"?="+value)
		default:
			alone := strings.NewReplacer(placeholder+":", "", ":"+placeholder, "", placeholder, "").Replace(pattern)
			env = append(env, name+"+="+pattern, name+"?="+alone)
		}
	}

	for _, name := range marked.changed() {
		if marked.after[name] == "" && plain.after[name] == "" {
			env = append(env, name+"=")
		}
	}
	return env
}

// pathPattern returns the value for [Environ] that makes the change of the PATH from old to value. New
// directories come before a worker's own, unless they follow all the old directories.
func pathPattern(old, value string) string {
	known := filepath.SplitList(old)
	var first, pending []string
	for _, dir := range filepath.SplitList(value) {
		if slices.Contains(known, dir) {
			first = append(first, pending...)
			pending = nil
		} else {
			pending = append(pending, dir)
		}
	}
	return strings.Join(slices.Concat(first, []string{"{PATH}"}, pending), ":")
}
