package project

import (
	"cmp"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/gat/x/shortlist"
	"github.com/zorilla-grid/zorilla/launcher/internal/secret"
	"github.com/zorilla-grid/zorilla/launcher/workload/literals"
)

// programReads describes the files that the started program reads. The fields are exported only for encoding.
type programReads struct {
	Names   map[string]string // see [literals.Paths]
	Secrets map[string]string // the local paths of the secrets among those files, with the source files that name them

	Inputs      []literals.Input
	Guesses     []literals.Input
	Removed     []literals.Input
	Replaced    []string // see [Project.Needs]
	AddsNothing bool     // see [Project.Needs]

	Parts map[string]bool // see [Args.requirePart]

	IsForStranger bool // the caller of [Project.Needs] has forbidden additions
}

// Needs records the paths that the started program reads, so that [Project.Scan] adds those that are ignored or are
// earlier results. Without mayAdd, [Project.CheckInputs] refuses a certain read of one, and [Contents.Omitted] warns of the
// others. Replaced lists the paths, relative to the start directory, at which workers get other inputs. Call Needs before
// [Project.Script].
func (p *Project) Needs(paths literals.Paths, replaced []string, mayAdd bool) {
	read := &p.options.Read
	for _, name := range replaced {
		read.Replaced = append(read.Replaced, filepath.Join(p.start, name))
	}
	read.AddsNothing = !mayAdd || p.Files.namedOnly // a directory with many projects, such as the home directory, stays private
	read.IsForStranger = !mayAdd
	read.Inputs = paths.Inputs
	read.Guesses = paths.Guesses
	read.Removed = paths.Removed
	p.scanner.options.Read = *read
}

// IsResult reports whether an earlier run has written a local file.
func (p *Project) IsResult(file string) bool {
	file = Real(file)
	for dir := filepath.Dir(file); in(p.Root, dir) && dir != p.Root; dir = filepath.Dir(dir) {
		if p.local.hasEntry(dir, gitRules) && IsResults(dir) {
			return true
		}
	}
	return in(p.Root, file) && p.scanner.placedFiles().has(slashed(p.Root, file), false)
}

// OutsideNeeds returns the paths above Root that the program reads and that --input names, for [Project.Script]. The
// program must find them at the same relative paths.
//
// Root then moves up to a directory that contains them. An untrusted program must not choose that directory, so its path
// counts only if it leads to the input directly, and not through a link elsewhere. [Project.CheckInputs] refuses the others.
func (p *Project) OutsideNeeds() (reads []string) {
	for _, input := range p.options.Read.Inputs {
		file := fixedPart(input.Pattern)
		isOutside := in(p.Root, input.Source) && !in(p.Root, file)
		containsFile := func(src string) bool { return in(src, file) || in(Real(src), file) }
		mayMoveRoot := !p.options.Untrusted.IsSet() || slices.ContainsFunc(p.Files.sources, containsFile)
		if isOutside && mayMoveRoot && p.Files.isInput(file) {
			reads = append(reads, slashed(p.start, file))
		}
	}
	return reads
}

// Reads records the paths that are written in the started program. It returns the secrets among them, except those that
// .zorillaignore excludes. Call it before [Project.Script], and before any argument is registered.
func (p *Project) Reads(paths literals.Paths) (secrets []string) {
	p.options.Read.Names = paths.Names

	// The files from outside the project that a command starts are typed, or are the host's own.
	files := maps.Clone(paths.Files)
	maps.DeleteFunc(files, func(file, _ string) bool { return !in(p.Root, file) })
	for file, name := range p.resolveLiterals(paths) {
		files[file] = cmp.Or(paths.Names[name], files[file])
	}
	for file, source := range files {
		if p.isReadSecret(file) && !p.isExcluded(file) {
			p.options.Read.Secrets[file] = source
		}
	}
	return slices.Sorted(maps.Keys(p.options.Read.Secrets))
}

// Limits of the directories in which the paths of a program are looked up.
const (
	maxLiteralDirs    = 200
	maxLiteralEntries = 2000 // of each directory that the program names; a larger one holds data
)

// resolveLiterals returns the local files that the paths of a program may mean, each with its name in the program.
//
// A program joins paths in many ways, as in Path(__file__).parent.parent / "config" / "secrets.yaml". A name is therefore
// looked up in the project's directories above those of the program, and in each directory that another name leads to.
func (p *Project) resolveLiterals(paths literals.Paths) map[string]string {
	byFirst := make(map[string][]string) // the names, by their first element
	var patterns []string
	for _, name := range slices.Sorted(maps.Keys(paths.Names)) {
		first, _, _ := strings.Cut(name, "/")
		if !strings.Contains(name, "*") {
			byFirst[first] = append(byFirst[first], name)
		} else if secret.HasName(name) && !strings.HasPrefix(name, "*/") { // any other pattern matches a secret by chance
			patterns = append(patterns, name)
		}
	}

	files := make(map[string]string)
	var dirs []string
	addDir := func(dir string) {
		if len(dirs) < maxLiteralDirs && !slices.Contains(dirs, dir) {
			dirs = append(dirs, dir)
		}
	}
	lookUp := func(dir, name string) {
		file := filepath.Join(dir, filepath.FromSlash(name))
		info, err := os.Stat(file)
		switch {
		case err != nil || !p.local.untrusted.Allows(file): // the program gets no such file anyway
		case info.Mode().IsRegular():
			files[file] = name
		case info.IsDir() && in(p.Root, file):
			addDir(file)
		}
	}

	for _, dir := range paths.Dirs {
		dir = Real(dir)
		for _, name := range byFirst[".."] {
			lookUp(dir, name)
		}
		for ; in(p.Root, dir) && dir != filepath.Dir(dir); dir = filepath.Dir(dir) {
			addDir(dir)
		}
	}

	ofProgram := len(dirs)
	for i := 0; i < len(dirs); i++ { // the list grows
		entries := p.local.listing
		if i >= ofProgram {
			entries = firstEntries
		}
		for _, entry := range entries(dirs[i]) {
			for _, name := range byFirst[entry] {
				lookUp(dirs[i], name)
			}
		}
	}

	for _, dir := range dirs[:ofProgram] {
		for _, pattern := range patterns {
			matches, _ := fs.Glob(os.DirFS(dir), pattern) // a malformed pattern matches nothing
			for _, name := range matches {
				if wildcardMatches(pattern, name) {
					files[filepath.Join(dir, filepath.FromSlash(name))] = pattern
				}
			}
		}
	}
	return files
}

// wildcardMatches reports whether a pattern matches a path as in a shell, where * matches no hidden name.
func wildcardMatches(pattern, name string) bool {
	matches, _ := path.Match(pattern, name) // a malformed pattern matches nothing
	return matches && strings.HasPrefix(path.Base(pattern), ".") == strings.HasPrefix(path.Base(name), ".")
}

// addMatchedSecrets records the secrets that the scan has left out, and that a pattern such as conf/*.yaml matches. A
// pattern without a directory does not count, because a program may apply it to any.
func (p *Project) addMatchedSecrets() {
	for pattern, source := range p.options.Read.Names {
		dir := parent(pattern)
		if dir == "" || strings.Contains(dir, "*") || !strings.Contains(pattern, "*") {
			continue
		}
		for _, file := range p.Contents.secrets {
			if wildcardMatches(pattern, slashed(p.start, file)) && !p.isExcluded(file) {
				p.options.Read.Secrets[file] = source
			}
		}
	}
}

// firstEntries returns up to maxLiteralEntries names in a directory.
func firstEntries(dir string) []string {
	f, err := os.Open(dir)
	if err != nil {
		return nil // a directory that cannot be listed is not sent
	}
	defer f.Close()
	names, _ := f.Readdirnames(maxLiteralEntries)
	return names
}

// isReadSecret reports whether a file that the program names is a secret. A virtual environment called .env is none.
// Neither is the sites file, which a program names in order to give it to Zorilla, as in Executor(sites="sites.toml").
func (p *Project) isReadSecret(file string) bool {
	if filepath.Base(file) == sitesFile || !isRegular(file) || !p.local.untrusted.Allows(file) {
		return false
	}
	hasName := secret.IsAtOrBelowName(slashed(p.Root, file)) || secret.IsAtOrBelowName(slashed(p.Root, Real(file)))
	return (hasName || IsSecret(file)) && !p.local.isUnusable(file)
}

// isExcluded reports whether a .zorillaignore file lists a local file. One outside Root is listed by its name.
func (p *Project) isExcluded(file string) bool { return p.excludes(file, false) }

// excludes is like [Project.isExcluded] for a file or a directory.
func (p *Project) excludes(file string, isDir bool) bool {
	at := p.ignoreLine(file)
	r := p.scanner.git.rootRules(p.Root, p.Files.all)
	dir := ""
	for name := range strings.SplitSeq(parent(at), "/") {
		if name != "" {
			dir = join(dir, name)
			r.enter(p.localPath(dir), dir)
		}
	}
	return r.excluded(at, isDir)
}

// ignoreLine returns the line that lists a local file in the .zorillaignore of Root.
func (p *Project) ignoreLine(file string) string {
	if !in(p.Root, file) {
		return filepath.Base(file)
	}
	return slashed(p.Root, file)
}

// Provide lets the program have secrets that [Project.Reads] has returned. It returns their paths for [Project.Script].
func (p *Project) Provide(secrets []string) (reads []string) {
	for _, file := range secrets {
		p.local.secrets.Type(file)
		reads = append(reads, slashed(p.start, file))
	}
	return reads
}

// Forget withdraws a secret that [Project.Reads] has returned, because the workers get another file in its place.
func (p *Project) Forget(file string) { delete(p.options.Read.Secrets, file) }

// SendsWithout records that a directory is sent without a result of [Secrets.LeftIn]. It may be called on a nil Project.
func (p *Project) SendsWithout(dir string, secrets []string) {
	if p == nil {
		return
	}

	// The program gets the directory as an argument, and names the file in it.
	for _, name := range secrets {
		file := filepath.Join(Resolved(dir), filepath.FromSlash(name))
		for _, written := range []string{name, path.Base(name)} {
			if source, ok := p.options.Read.Names[written]; ok && !p.isExcluded(file) {
				p.options.Read.Secrets[file] = source
			}
		}
	}
}

// A MissingSecretError reports secrets that the started program reads, but would not get.
type MissingSecretError struct {
	Reader string   // the source file that names the first one
	Files  []string // as the user would type them
}

func (e *MissingSecretError) Error() string {
	which := "which may hold a secret and is"
	if len(e.Files) > 1 {
		which = "which may hold secrets and are"
	}
	return fmt.Sprintf("%s reads %s, %s not sent unless you ask for that", e.Reader, shortlist.Of(e.Files, maxListed), which)
}

// CheckSecrets returns a [*MissingSecretError] if the program reads a secret that stays behind. Most programs would
// continue with default values, and give a wrong result. Call it after all arguments have been registered.
func (p *Project) CheckSecrets() error {
	p.addMatchedSecrets()
	for dir, secrets := range p.Contents.secretsIn {
		p.SendsWithout(dir, secrets)
	}

	var missing []string
	for file := range p.options.Read.Secrets {
		if p.local.secrets.find(file) != "" {
			missing = append(missing, file)
		}
	}
	readers := p.Contents.readCredentials()
	missing = slices.AppendSeq(missing, maps.Keys(readers))
	maps.Copy(readers, p.options.Read.Secrets)
	for _, file := range p.Contents.refusedPaths() {
		if exists(file) && !isOfEachHost(file) && !p.isExcluded(file) {
			missing = append(missing, file)
		}
	}
	if len(missing) == 0 {
		return nil
	}
	slices.Sort(missing)
	missing = slices.Compact(missing)

	e := &MissingSecretError{Reader: "the command"}
	switch source := readers[missing[0]]; {
	case p.Files.all && !in(p.Root, source): // the queue has copied the script
		e.Reader = "the job's script"
	case source != "":
		e.Reader = Shown(p.workDir, source)
	}
	var lines []string
	for _, file := range missing {
		e.Files = append(e.Files, Shown(p.workDir, file))
		lines = append(lines, ShellArgument(p.ignoreLine(file)))
	}

	_, flags := p.Contents.inputsFor(missing)
	them := "it"
	if len(missing) > 1 {
		them = "them"
	}
	if p.Files.all { // sbatch has an --input too
		flags += " after zorilla slurm"
	}
	err := hint.Errorf(e, "if the workers may have %s, add %s", them, flags)
	return hint.Errorf(err, "to run without %s, list %s in %s", them, shortlist.Of(lines, maxListed), p.shown(ownRules))
}

// refusedPaths returns the paths in commands that were read from a file, and that lead to secrets which are not sent.
func (c *Contents) refusedPaths() []string {
	// A file of the project may be sent anyway, but a link there is sent without its target.
	return slices.DeleteFunc(slices.Sorted(maps.Keys(c.files.secrets)), func(file string) bool {
		return in(c.loc.Root, file) && c.sent(Real(file))
	})
}

// isOfEachHost reports whether a path is in a hidden entry of the home directory. A command that names such a path,
// as in ~/.local/bin/tool, probably means the host's own.
func isOfEachHost(file string) bool {
	dir := Real(home())
	return in(dir, file) && strings.HasPrefix(slashed(dir, file), ".")
}

// SecretsLeft returns a message that names the secrets which stay behind although their directories are sent, or "" if
// there are none. More lists further local paths for it.
func (c *Contents) SecretsLeft(more []string) string {
	files := slices.Concat(c.secrets, more)
	for dir, names := range c.secretsIn {
		for _, name := range names {
			files = append(files, filepath.Join(dir, filepath.FromSlash(name)))
		}
	}

	if len(files) > 0 && !c.files.all { // [Contents.Omitted] names some
		listed := c.selectOmitted(nil)
		files = slices.DeleteFunc(files, func(file string) bool {
			return slices.ContainsFunc(listed, func(e listedEntry) bool { return e.likely && c.loc.localPath(e.at) == file })
		})
	}
	if len(files) == 0 {
		return ""
	}
	slices.Sort(files)
	names, _ := c.inputsFor(files)
	return hint.Add("these files may hold secrets, and are not sent: "+names, "if the program needs one, add --input FILE")
}
