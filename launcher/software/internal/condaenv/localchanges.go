package condaenv

import (
	"bytes"
	"encoding/csv"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/gat/x/lazyregexp"
	"github.com/zorilla-grid/zorilla/gat/x/shellquote"
	"github.com/zorilla-grid/zorilla/launcher/format"
	"github.com/zorilla-grid/zorilla/launcher/internal/command"
	"github.com/zorilla-grid/zorilla/launcher/software/internal/conda"
	"github.com/zorilla-grid/zorilla/launcher/software/internal/localfs"
	"github.com/zorilla-grid/zorilla/launcher/software/internal/patch"
	"github.com/zorilla-grid/zorilla/launcher/software/internal/pydist"
	"github.com/zorilla-grid/zorilla/launcher/workload/jobscript"
	"github.com/zorilla-grid/zorilla/launcher/workload/project"
)

// addPip adds the Python packages that pip installed into the environment, or into its virtual environment, for a
// version of Python. It returns the changes that those packages do not explain.
func (s *Source) addPip(w *conda.Preparer, version string, changes []Change) ([]Change, error) {
	venv := new(pydist.Env)
	if s.venv != "" {
		var err error
		if venv, err = pydist.Open(s.venv); err != nil {
			return nil, err
		}
	}

	infos := make(map[string]bool)
	files := make(map[string]bool)
	for _, c := range changes {
		dir, name := path.Split(c.Path)
		isRecord := name == "RECORD" && strings.HasSuffix(dir, ".dist-info/")
		if c.Removed || !isRecord || path.Base(path.Dir(path.Clean(dir))) != "site-packages" {
			continue
		}

		// With a virtual environment, the pip packages below it are sent as files, unless it overrides them.
		dist, _, _ := strings.Cut(path.Base(dir), "-")
		if s.venv != "" && venv.Named(pydist.Normalize(dist)) == nil {
			continue
		}

		record, err := localfs.ReadText(filepath.Join(s.prefix, c.Path))
		if err != nil {
			return nil, err
		}
		rows, err := csv.NewReader(bytes.NewReader(record)).ReadAll()
		if err != nil {
			return nil, fmt.Errorf("read %s: %w", c.Path, err)
		}

		infos[filepath.Join(s.prefix, dir)] = true
		for _, row := range rows {
			files[path.Join(dir, "..", filepath.ToSlash(row[0]))] = true
		}
	}

	changes = slices.DeleteFunc(changes, func(c Change) bool { return files[c.Path] })
	if s.venv != "" {
		return changes, s.o.python.Preparer(w).AddInstalled(s.venv, func(string) bool { return true }, version, conda.Prefix)
	}
	return changes, s.o.python.Preparer(w).AddInstalled(s.prefix, func(info string) bool { return infos[info] }, version, conda.Prefix)
}

// variablesScript is the activation script that sets the configured variables on a host. Its name sorts before
// the other scripts, which may use the variables.
const variablesScript = ActivateDir + "/000-variables.sh"

// maxRewrittenFile is the size in bytes above which a changed file is sent without replacing the environment's
// directory in it.
const maxRewrittenFile = 256 << 20

// A localChanges collects the files that hosts write over the installed packages of an environment.
type localChanges struct {
	*Source
	w      *conda.Preparer
	patch  *patch.Patch
	layout layout

	prefixInText *regexp.Regexp // matches the environment's directory, and captures the next character

	unfit   []string // the files that are left out because they do not work on the platform
	private []string // the files that are left out because they may hold credentials
	outside []string // the files that refer to a path which hosts do not have
}

// addChanges adds the files that were changed in the environment, and its configured variables. The hosts
// install the packages in list.
func (s *Source) addChanges(w *conda.Preparer, l layout, list []conda.Package, changes []Change) error {
	v := &localChanges{Source: s, w: w, patch: patch.New(w.Plan, "conda-changes"), layout: l}
	v.prefixInText = regexp.MustCompile(regexp.QuoteMeta(s.prefix) + `([^\w.-]|$)`)

	for _, c := range changes {
		sameVersion := func(p conda.Package) bool { return p.Name == c.Owner.Name && p.Version == c.Owner.Version }
		switch {
		case w.Ctx.Err() != nil:
			return w.Ctx.Err()
		case path.Dir(c.Path) == VariablesDir: // addVariables sends the variables without the secrets
		case c.Removed:
			sameBuild := func(p conda.Package) bool { return p.Name == c.Owner.Name && p.SHA256 == c.Owner.SHA256 }
			if name := l.onHost(c.Path); name != "" && slices.ContainsFunc(list, sameBuild) {
				v.patch.Remove(name)
			}
		case c.Owner != nil && !slices.ContainsFunc(list, sameVersion), l.onHost(c.Path) == "":
			v.unfit = append(v.unfit, c.Path)
		default:
			if err := v.add(c.Path); err != nil {
				return fmt.Errorf("copy a changed file: %w", err)
			}
		}
	}

	if err := v.addVariables(); err != nil {
		return err
	}

	v.warn()
	if n := v.patch.Len(); n > 0 {
		w.Report(fmt.Sprintf("including %d %s that changed after the installation", n, format.Plural(n, "file")))
	}
	return v.patch.Apply(conda.Prefix)
}

// add copies one file or symbolic link of the environment.
func (c *localChanges) add(name string) error {
	file := filepath.Join(c.prefix, name)
	at := c.layout.onHost(name)
	info, err := os.Lstat(file)
	switch {
	case err != nil:
		return err
	case info.Mode()&fs.ModeSymlink != 0:
		return c.addLink(name)
	case !info.Mode().IsRegular():
		return nil
	case project.IsWithheld(filepath.Dir(file), fs.FileInfoToDirEntry(info)), hasLogin(file):
		c.private = append(c.private, name)
		return nil
	}

	f, err := os.Open(file)
	if err != nil {
		return err
	}
	defer f.Close()

	switch {
	case !RunsOn(f, conda.Subdir(c.w.Host), c.w.Host.Minor):
		c.unfit = append(c.unfit, name)
		return nil
	case info.Size() > maxRewrittenFile:
		c.patch.Copy(at, file, info)
		return nil
	}

	data, err := io.ReadAll(f)
	if err != nil {
		return err
	}

	switch isBinary := bytes.Contains(data, []byte{0}); {
	case isBinary && !bytes.Contains(data, []byte(c.prefix)):
		c.patch.Copy(at, file, info)
	case isBinary:
		if Relocate(data, c.prefix, name) {
			c.outside = append(c.outside, name)
		}
		c.patch.Write(at, data, info.Mode())
	case path.Base(path.Dir(name)) == "activate.d":
		c.writeText(at, []byte(ExportLine.ReplaceAllStringFunc(string(command.FixEncoding(data)), c.filterExport)), info.Mode())
	default:
		c.writeText(at, data, info.Mode())
	}
	return nil
}

var (
	settingsName = lazyregexp.New(`^\.?(npm|yarn|conda|mamba|net)rc(\.ya?ml)?$|^pip\.(conf|ini)$`)
	loginSetting = lazyregexp.New(`(?i)_auth|authToken|password|://[^/\s]+@|://\S+/t/`)
)

// hasLogin reports whether a file has the settings of a package manager, and contains a password or token.
func hasLogin(file string) bool {
	if !settingsName.MatchString(filepath.Base(file)) {
		return false
	}
	text, err := localfs.ReadText(file)
	return err != nil || loginSetting.Match(text)
}

// addLink copies a symbolic link, unless it leaves the environment.
func (c *localChanges) addLink(name string) error {
	file := filepath.Join(c.prefix, name)
	target, err := os.Readlink(file)
	if err != nil {
		return err
	}
	target = localfs.Absolute(filepath.Dir(file), target)
	if !strings.HasPrefix(target, c.prefix+string(filepath.Separator)) {
		c.outside = append(c.outside, name)
		return nil
	}
	target, err = filepath.Rel(filepath.Dir(file), target)
	c.patch.Symlink(c.layout.onHost(name), target)
	return err
}

// absoluteLine matches a line that is an absolute path.
var absoluteLine = lazyregexp.New(`(?m)^(/|[A-Za-z]:\\).*`)

// writeText adds a text file. Hosts replace the environment's directory in it with their own.
func (c *localChanges) writeText(name string, text []byte, mode fs.FileMode) {
	marked := c.layout.withSlashes(c.prefixInText.ReplaceAll(text, []byte(patch.PrefixMarker+"$1")))
	isOutside := func(line string) bool { return !strings.HasPrefix(line, patch.PrefixMarker) }
	if path.Ext(name) == ".pth" && slices.ContainsFunc(absoluteLine.FindAllString(string(marked), -1), isOutside) {
		c.outside = append(c.outside, name)
	}

	if bytes.Equal(marked, text) {
		c.patch.Write(name, text, mode)
	} else {
		c.patch.WriteMarked(name, marked, mode)
	}
}

// ExportLine matches a line of a shell script that assigns a variable, and captures the name and the value.
var ExportLine = lazyregexp.New(`(?m)^[ \t]*(?:export[ \t]+|declare[ \t]+-x[ \t]+)?(\w+)=["']?(.*)`)

// allVariables yields the names and values of the variables that are configured for the environment, or that its
// activation scripts assign. It ignores unreadable files, which prepare reports.
func (s *Source) allVariables(yield func(name, value string) bool) {
	if s.checkTrust() != nil {
		return
	}

	configured, _ := Variables(s.prefix)
	for name, value := range configured {
		if !yield(name, value) {
			return
		}
	}
	scripts, _ := filepath.Glob(filepath.Join(s.prefix, ActivateDir, "*.sh"))
	for _, script := range scripts {
		text, _ := localfs.ReadText(script)
		for _, m := range ExportLine.FindAllStringSubmatch(string(text), -1) {
			if !yield(m[1], m[2]) {
				return
			}
		}
	}
}

// Variables implements [source.Setter]. It returns the names of the environment's variables that are not secret.
func (s *Source) Variables() (names []string) {
	for name, value := range s.allVariables {
		if !jobscript.IsSecret(name, value) {
			names = append(names, name)
		}
	}
	return names
}

// overriddenVariables returns the sorted names of the environment's variables that the user sets with --env.
func (s *Source) overriddenVariables() (names []string) {
	for name := range s.allVariables {
		if slices.Contains(s.o.Variables, name) {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return names
}

// filterExport returns a line that [ExportLine] matches, or a command without effect if the variable is not sent.
func (c *localChanges) filterExport(line string) string {
	m := ExportLine.FindStringSubmatch(line)
	if c.sends(m[1], m[2]) {
		return line
	}
	return ":"
}

// sends reports whether hosts get a variable that the environment sets. It reports a secret.
func (c *localChanges) sends(name, value string) bool {
	if !jobscript.IsSecret(name, value) {
		return true
	}
	if !slices.Contains(c.o.Variables, name) {
		c.w.Differ(c.unsentSecret(name))
	}
	return false
}

// addVariables adds variablesScript, if the environment has configured variables.
func (c *localChanges) addVariables() error {
	variables, err := Variables(c.prefix)
	if err != nil {
		return err
	}
	var script []byte
	for _, name := range slices.Sorted(maps.Keys(variables)) {
		if !slices.Contains(c.o.Variables, name) && c.sends(name, variables[name]) {
			script = fmt.Appendf(script, "export %s\n", shellquote.Word(name+"="+variables[name]))
		}
	}
	if script != nil {
		c.writeText(variablesScript, script, 0o600)
	}
	return nil
}

// warn reports the files that hosts do not get as they are here.
func (c *localChanges) warn() {
	if len(c.unfit) > 0 {
		text := fmt.Sprintf("%s: files that were not installed by conda or pip are left out, because they do not fit %v: %s", c.name, c.w.Host, format.SomeOf(c.unfit))
		c.w.Warn(hint.Add(text, "install the software as a package, with conda install NAME"))
	}
	if len(c.private) > 0 {
		text := fmt.Sprintf("%s: changed files are left out, because they may contain credentials: %s", c.name, format.SomeOf(c.private))
		c.w.Warn(hint.Add(text, "if the command needs a secret, pass it with --env NAME"))
	}
	if len(c.outside) > 0 {
		c.w.Warn(fmt.Sprintf("%s: these files refer to paths that exist only on this machine: %s", c.name, format.SomeOf(c.outside)))
	}
}
