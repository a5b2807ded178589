package project

import (
	"cmp"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/zorilla-grid/zorilla/gat/x/bytesize"
	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/gat/x/lazyregexp"
	"github.com/zorilla-grid/zorilla/gat/x/shortlist"
	"github.com/zorilla-grid/zorilla/gat/x/usershell"
	"github.com/zorilla-grid/zorilla/launcher/format"
)

// OmittedPrefix starts the message that lists the files which are not sent to the workers.
const OmittedPrefix = "files left out: "

// An omittedEntry is a file or directory below Root that is not sent. [Contents.listOmitted] decides whether the user
// hears of it:
//
//   - An excluded entry is never listed.
//   - An entry that is likely is listed with a warning.
//   - Any other entry is listed without a warning, unless it is rarelyRead.
type omittedEntry struct {
	at         string
	excluded   bool // .zorillaignore excludes the entry
	likely     bool // a library or a compiled program probably reads the entry; this takes precedence over rarelyRead
	rarelyRead bool
}

// A listedEntry is an omitted entry that the message names.
type listedEntry struct {
	at     string
	likely bool // see [omittedEntry]
	amount
}

const (
	largeOmitted = 1_000_000 // size in bytes from which an entry's size is shown
	maxExamined  = 20_000    // maximum number of files examined to compute sizes
	maxListed    = 8         // maximum number of unsent files and directories that the warning lists
	maxSibling   = 3         // if a directory has more unsent entries than this, the warning lists the directory instead
)

var (
	// settings matches the names of configuration files, which programs and libraries read implicitly.
	settings = lazyregexp.New(`(?i)^\.(Renviron|Rprofile)$|\.(env|conf|cfg|cnf|config|ini|toml|ya?ml|nml|properties)$|config|settings|params|(^|[._])local([._]|$)`)
	// byproducts matches the names of files that compilers, editors and other tools leave behind. No program
	// needs them, whichever file mentions them.
	byproducts = lazyregexp.New(`^(\.(mypy_cache|pytest_cache|ruff_cache|ipynb_checkpoints|tox|nox|idea|vscode|DS_Store|coverage|gitignore|Rhistory|Rproj\.user|` +
		`gradle|bsp|bloop|metals|cpcache|lein-[a-z-]+|nrepl-port)|Thumbs\.db)$|\.(o|pyc|swp|egg-info)$|~$`)
	// generated matches the names of generated files and directories that some programs need.
	generated = lazyregexp.New(`^(\.(cache|snakemake|nextflow.*)|build|dist|target|slurm-.*\.out)$|\.(class|java|bak|s?mod)$`)
)

// recordOmitted records an entry of the directory dir that is not sent, for [Contents.Omitted]. List is its content if
// it is a directory.
func (w *walker) recordOmitted(dir, at string, d fs.DirEntry, list []fs.DirEntry, r *rules) {
	if !w.files.needsRoot() || w.isNeverListed(at, d, list) {
		return
	}

	isRecord := w.found.outputs[parent(at)] // such as the report.json of an earlier run
	if d.Name() != lastResults && !isRecord {
		w.found.omitted = append(w.found.omitted, w.classifyOmitted(dir, at, d, r))
	}
}

// isNeverListed reports whether an entry is left out in silence.
func (w *walker) isNeverListed(at string, d fs.DirEntry, list []fs.DirEntry) bool {
	name := d.Name()
	switch {
	case name == sitesFile, name == RunsDir, isTemporaryResult(at): // zorilla's own files
		return true
	case slices.Contains(vcsDirs, name), name == "__pycache__", byproducts.MatchString(name): // left by tools
		return true
	case name == "node_modules", w.isEnvironment(at, list): // workers get their packages in another way
		return true
	}
	return d.IsDir() && len(list) == 0
}

// classifyOmitted estimates from the name and the place of an entry whether the program reads it.
// TestLeftReportsOmittedFiles has examples.
func (w *walker) classifyOmitted(dir, at string, d fs.DirEntry, r *rules) omittedEntry {
	e := omittedEntry{at: at, excluded: r.excluded(at, d.IsDir())}
	name := d.Name()
	isDotenv := strings.HasPrefix(name, ".env")
	isGenerated := generated.MatchString(name) || w.isOfJavaBuild(at)

	// Nearly everything is left out of a directory with many projects, such as the home directory, and of a build
	// directory whose jars are sent.
	sendsFewFiles := w.files.namedOnly || w.files.withJars
	isOneOfMany := sendsFewFiles && w.found.sparse[parent(at)]
	isIgnoredDotenv := isDotenv && r.ignored(at, d.IsDir()) // [Contents.SecretsLeft] names any other
	if !isIgnoredDotenv {
		e.rarelyRead = isOneOfMany || isGenerated || hasSecretName(filepath.Join(dir, name), d)
	}

	// A program that is known to read .env does not start without it, so the name alone is no reason for a warning.
	isSettings := !e.rarelyRead && !isDotenv && settings.MatchString(name)
	isEarlierResult := w.placed.has(at, false)
	e.likely = isSettings || isEarlierResult
	return e
}

// Omitted returns a message that names the files which are not sent although the program may read them. Its
// hint has the flags that send them. The message is empty if there are no such files. Likely reports
// whether the program probably does read one: the file holds settings, or the job gets nothing added and its program
// has the path. Supplied lists local files that workers get in another way.
func (c *Contents) Omitted(supplied ...string) (line string, likely bool) {
	var parts, hints []string
	if list := c.listOmitted(supplied); len(list) > 0 {
		text, advice := c.describeListed(list)
		parts = append(parts, text)
		hints = append(hints, advice)

		likely = list[0].likely // the likely entries come first
		if likely {
			parts = append(parts, "the program may need "+likelyPart(list))
		}
	}

	if n := len(c.unreadable); n > 0 {
		parts = append(parts, fmt.Sprintf("%d %s cannot be read, such as %s", n, format.Plural(n, "file"), c.loc.shown(c.unreadable[0])))
	}

	warnings := slices.Clip(c.notes)
	if text, advice := c.describeWithheld(); text != "" {
		warnings = append(warnings, text)
		hints = append(hints, advice)
	}

	line = strings.Join(append(parts, warnings...), "; ")
	for _, text := range hints {
		line = hint.Add(line, text)
	}
	return line, likely || len(warnings) > 0
}

// describeListed returns a text that names the first entries of a result of listOmitted, and a hint with the flags that
// send them. The list must not be empty.
func (c *Contents) describeListed(list []listedEntry) (text, advice string) {
	var names, flags []string
	for _, e := range list[:min(maxListed, len(list))] {
		name := c.loc.shown(e.at)
		flags = append(flags, "--input "+ShellArgument(name))
		if e.bytes >= largeOmitted {
			name += " (" + bytesize.FormatCoarse(e.bytes) + ")"
		}
		names = append(names, name)
	}

	condition := "it is an input"
	if len(flags) > 1 {
		condition = "they are inputs"
	}
	text = OmittedPrefix + shortlist.Join(names, len(list))
	advice = fmt.Sprintf("if %s, add %s", condition, strings.Join(flags, " "))
	return text, advice
}

// containsStart reports whether the command runs in or below the directory at.
func (c *Contents) containsStart(at string) bool { return in(c.loc.localPath(at), c.loc.start) }

// likelyPart says which entries of a result of listOmitted the program probably reads. There must be at least one.
func likelyPart(list []listedEntry) string {
	n := 0
	for n < len(list) && list[n].likely {
		n++
	}

	switch {
	case len(list) == 1:
		return "it"
	case n == len(list):
		return "them"
	case n == 1:
		return "the first"
	default:
		return fmt.Sprintf("the first %d", n)
	}
}

// describeWithheld returns a warning and a hint about the files that an untrusted project does not get. Both are
// empty if there are no such files.
func (c *Contents) describeWithheld() (text, advice string) {
	var names, flags []string
	for _, file := range c.files.withheld {
		if !c.sent(file) && len(names) < maxListed {
			name := Shown(c.loc.workDir, file)
			names = append(names, name)
			flags = append(flags, "--input "+ShellArgument(name))
		}
	}
	if len(names) == 0 {
		return "", ""
	}
	return "a sandbox does not get the files outside the project that only the project names: " + strings.Join(names, ", "),
		"if you trust the project with them, add " + strings.Join(flags, " ")
}

// Warnings returns the warnings about paths in the command, or in a file that it uses, whose files are not sent.
func (c *Contents) Warnings() []string {
	list := slices.Clip(c.files.warnings)

	parts := slices.DeleteFunc(slices.Sorted(maps.Keys(c.files.leftOut)), func(file string) bool {
		isPortable := c.files.leftOut[file] // the unchanged argument leads to the file, if that is sent for another reason
		return isPortable && (c.sent(file) || c.files.isInput(file))
	})
	if names, flags := c.inputsFor(parts); names != "" {
		text := "these paths are only a part of an argument or of a Java class path, and are not sent: " + names
		list = append(list, hint.Add(text, "if the program needs them, add "+flags))
	}

	secrets := slices.DeleteFunc(c.refusedPaths(), func(file string) bool { return !isOfEachHost(file) })
	if names, flags := c.inputsFor(secrets); names != "" {
		text := "these paths were read from a file and may hold secrets, so they are not sent: " + names
		list = append(list, hint.Add(text, "if the sites may have them, add "+flags))
	}
	return list
}

// inputsFor returns the names of the first few local files, and the flags that would send those.
func (c *Contents) inputsFor(files []string) (names, flags string) {
	var nameList, flagList []string
	for _, file := range files[:min(len(files), maxListed)] {
		name := Shown(c.loc.workDir, file)
		nameList = append(nameList, name)
		flagList = append(flagList, "--input "+ShellArgument(name))
	}
	return shortlist.Join(nameList, len(files)), strings.Join(flagList, " ")
}

// ShellArgument quotes a result of [Shown] for a shell.
func ShellArgument(name string) string {
	if strings.HasPrefix(name, `"`) { // a name with unprintable characters is quoted already
		return name
	}
	return usershell.Current().QuotePath(name)
}

// listOmitted returns the entries that [Contents.Omitted] lists, the most important first.
func (c *Contents) listOmitted(supplied []string) []listedEntry {
	list := c.selectOmitted(supplied)

	examined := 0
	for i := range list {
		c.computeSize(&list[i], &examined)
	}

	list = c.mergeSiblings(list)
	slices.SortStableFunc(list, compareImportance)
	return list
}

// selectOmitted returns the omitted entries that the program may read, without their sizes. See [omittedEntry] for the
// rules.
func (c *Contents) selectOmitted(supplied []string) []listedEntry {
	companions := c.companionSet()
	isSupplied := make(map[string]bool)
	for _, file := range supplied {
		isSupplied[Real(file)] = true
	}

	var list []listedEntry
	isUnmet := make(map[string]bool)
	for _, n := range c.unmet {
		at := slashed(c.loc.Root, n.input(c.loc))
		if n.hasContent() && !isUnmet[at] {
			isUnmet[at] = true
			list = append(list, listedEntry{at: at, likely: true})
		}
	}

	for _, e := range c.omitted {
		if e.excluded || companions[e.at] || isUnmet[e.at] {
			continue
		}
		if len(supplied) > 0 && isSupplied[Real(c.loc.localPath(e.at))] {
			continue
		}

		if !e.likely {
			// The hint for a divided directory would send every file to every task.
			// See cmd/zorilla/testdata/omitted_sheet.txt.
			if e.rarelyRead || c.isDivided(e.at, companions) {
				continue
			}
		}
		list = append(list, listedEntry{at: e.at, likely: e.likely})
	}
	return list
}

// mergeSiblings replaces many entries of one directory by that directory, with the sum of their sizes. Likely entries
// remain separate, and so do the entries of the directory in which the command runs and of those above it.
func (c *Contents) mergeSiblings(list []listedEntry) []listedEntry {
	siblings := make(map[string]int)
	for _, e := range list {
		siblings[parent(e.at)]++
	}

	var merged []listedEntry
	index := make(map[string]int) // the position of each path in merged
	for _, e := range list {
		dir := parent(e.at)
		isOneOfMany := siblings[dir] > maxSibling && !e.likely
		if isOneOfMany && !c.containsStart(dir) {
			e.at = dir
		}

		if i, ok := index[e.at]; ok {
			merged[i].bytes += e.bytes
			continue
		}
		index[e.at] = len(merged)
		merged = append(merged, e)
	}
	return merged
}

// compareImportance sorts the files that the program probably reads first, smallest first, because a missing
// configuration file changes a result without an error. The other files follow, largest first.
func compareImportance(a, b listedEntry) int {
	switch {
	case a.likely && b.likely:
		return cmp.Compare(a.bytes, b.bytes)
	case a.likely:
		return -1
	case b.likely:
		return 1
	}
	return cmp.Compare(b.bytes, a.bytes)
}

// isDivided reports whether each entry of a directory is sent to some task of a sweep, as its own file or as one of
// the companions. It returns false for an empty directory and for a file.
func (c *Contents) isDivided(dir string, companions map[string]bool) bool {
	if len(c.files.perTask) == 0 {
		return false
	}
	list, err := os.ReadDir(c.loc.localPath(dir))
	if err != nil || len(list) == 0 {
		return false
	}

	for _, d := range list {
		at := join(dir, d.Name())
		goesToTask := c.files.perTask[at] != "" || companions[at]
		if goesToTask {
			continue
		}
		if !d.IsDir() || !c.isDivided(at, companions) {
			return false
		}
	}
	return true
}

// computeSize computes the size of an entry. The counter examined is shared by all calls, which stop when it
// reaches maxExamined.
func (c *Contents) computeSize(e *listedEntry, examined *int) {
	file := Real(c.loc.localPath(e.at))
	filepath.WalkDir(file, func(_ string, d fs.DirEntry, err error) error { //nolint:errcheck // unreadable files are not counted
		*examined++
		if *examined > maxExamined {
			return fs.SkipAll
		}
		if err != nil || d.IsDir() {
			return nil
		}

		if info, err := d.Info(); err == nil {
			e.add(info.Size())
		}
		return nil
	})
}
