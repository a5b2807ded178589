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

	"github.com/zorilla-grid/zorilla/gat/x/bytesize"
	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/gat/x/lazyregexp"
	"github.com/zorilla-grid/zorilla/gat/x/shortlist"
	"github.com/zorilla-grid/zorilla/gat/x/usershell"
	"github.com/zorilla-grid/zorilla/launcher/format"
)

// OmittedPrefix starts the message that lists the files which are not sent to the workers.
const OmittedPrefix = "files left out: "

// omittedEntry is a file or directory below Root that is not sent.
type omittedEntry struct {
	at        string
	mention   string // a text that a program which uses the entry contains besides its name; may be empty
	likely    bool   // the program probably reads the entry
	mentioned bool   // the command or a source file contains the name of the entry
	unlikely  bool   // list the entry only if the program mentions it
	inProgram bool   // only a mention in the program itself counts, and not one in the command or in another script
	excluded  bool   // .zorillaignore excludes the entry, so it is not listed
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
	settings = lazyregexp.New(`(?i)^\.env($|\.)|^\.(Renviron|Rprofile)$|\.(env|conf|cfg|cnf|config|ini|toml|ya?ml|nml|properties)$|config|settings|params|(^|[._])local([._]|$)`)
	// byproducts matches the names of files that compilers, editors and other tools leave behind. No program
	// needs them, whichever file mentions them.
	byproducts = lazyregexp.New(`^(\.(mypy_cache|pytest_cache|ruff_cache|ipynb_checkpoints|tox|nox|idea|vscode|DS_Store|coverage|gitignore|Rhistory|Rproj\.user|` +
		`gradle|bsp|bloop|metals|cpcache|lein-[a-z-]+|nrepl-port)|Thumbs\.db)$|\.(o|pyc|swp|egg-info)$|~$`)
	// generated matches the names of generated files and directories that some programs need.
	generated = lazyregexp.New(`^(\.(cache|snakemake|nextflow.*)|build|dist|target|slurm-.*\.out)$|\.(class|bak|s?mod)$`)
)

// recordOmitted records an entry that is not sent, for [Contents.Omitted]. List is its content if it is a directory.
func (w *walker) recordOmitted(dir, at string, d fs.DirEntry, list []fs.DirEntry, r *rules) {
	name := d.Name()
	switch {
	case slices.Contains(vcsDirs, name), name == "__pycache__", name == "node_modules", name == "sites.toml", isTemporaryResult(at):
	case byproducts.MatchString(name), !w.files.needsRoot(), name == RunsDir:
	case d.IsDir() && len(list) == 0, w.isEnvironment(at, list), w.found.outputs[parent(at)] && slices.Contains(recordDirs, name):
	case name == lastResults:
		if parent(at) == w.loc.Dir {
			w.found.omitted = append(w.found.omitted, omittedEntry{at: at, unlikely: true, inProgram: true})
		}
	case w.found.outputs[parent(at)]:
		w.found.omitted = append(w.found.omitted, omittedEntry{at: at, unlikely: true})
	default:
		e := omittedEntry{at: at, excluded: r.excluded(at, d.IsDir())}
		isDotenv := strings.HasPrefix(name, ".env")
		// In a directory with many projects, such as the home directory, nearly everything is left out.
		inSharedDir := w.files.namedOnly && w.found.sparse[parent(at)]
		isRestOfBuild := w.files.withJars && w.found.sparse[parent(at)]
		e.unlikely = !isDotenv && (inSharedDir || isRestOfBuild || generated.MatchString(name) || isPrivate(dir, d))
		e.likely = (!e.unlikely && settings.MatchString(name)) || w.placed.has(at, false)

		if d.IsDir() && generated.MatchString(name) {
			e.mention = name + "/" // "build" and "target" are also common words
		}
		if isDotenv && !w.files.searchesUpwardIn(parent(at)) {
			e.likely = false
			e.mention = path.Base(parent(at)) + "/"
		}
		w.found.omitted = append(w.found.omitted, e)
	}
}

// Omitted returns a message that names the files which are not sent although the program may read them. Its
// hint has the flags that send them. The message is empty if there are no such files. Likely reports
// whether the program probably does read one: the file holds settings, or the command or a source file
// mentions its name. Supplied lists local files that workers get in another way.
func (c *Contents) Omitted(supplied ...string) (line string, likely bool) {
	list := c.listOmitted(supplied)
	var parts, hints []string
	if len(list) > 0 {
		likely = list[0].likely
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
		parts = append(parts, OmittedPrefix+shortlist.Join(names, len(list)))
		if likely {
			parts = append(parts, describeLikely(list))
		}
		hints = append(hints, fmt.Sprintf("if %s, add %s", condition, strings.Join(flags, " ")))
	}

	if n := len(c.unreadable); n > 0 {
		parts = append(parts, fmt.Sprintf("%d %s cannot be read, such as %s", n, format.Plural(n, "file"), c.loc.shown(c.unreadable[0])))
	}

	warnings := slices.Clip(c.notes)
	if text, advice := c.describeWithheld(); text != "" {
		warnings = append(warnings, text)
		hints = append(hints, advice)
	} else if text := c.Sources.mentionedOutside(); text != "" {
		warnings = append(warnings, text)
		hints = append(hints, "pass the path of the outside file as an argument, so that it is sent and its changes are returned")
	}

	line = strings.Join(append(parts, warnings...), "; ")
	for _, text := range hints {
		line = hint.Add(line, text)
	}
	return line, likely || len(warnings) > 0
}

// MentionedInput returns the one input that a failed program most probably lacks, or "" if the program mentions no
// file that was left out. The result is a path as the user would type it. Supplied is as for [Contents.Omitted].
func (c *Contents) MentionedInput(supplied ...string) string {
	list := slices.DeleteFunc(c.listOmitted(supplied), func(e omittedEntry) bool { return !e.mentioned })
	if len(list) == 0 {
		return ""
	}

	// A directory that has all of the files sends them at once, unless the command runs in it.
	dir := list[0].at
	for slices.ContainsFunc(list, func(e omittedEntry) bool { return !in(c.loc.localPath(dir), c.loc.localPath(e.at)) }) {
		dir = parent(dir)
	}
	if !in(c.loc.localPath(dir), c.loc.start) {
		return c.loc.shown(dir)
	}

	isInProgram := func(e omittedEntry) bool { return c.Sources.programMentions(path.Base(e.at)) }
	return c.loc.shown(list[max(0, slices.IndexFunc(list, isInProgram))].at)
}

// describeLikely says why a result of listOmitted causes a warning. A file that is mentioned may also be an output.
func describeLikely(list []omittedEntry) string {
	if slices.ContainsFunc(list, func(e omittedEntry) bool { return e.likely && !e.mentioned }) {
		return "the program may need " + likelyPart(list)
	}
	return "the program mentions " + likelyPart(list)
}

// likelyPart says which entries of a result of listOmitted the program probably reads. There must be at least one.
func likelyPart(list []omittedEntry) string {
	switch n := slices.IndexFunc(list, func(e omittedEntry) bool { return !e.likely }); {
	case len(list) == 1:
		return "it"
	case n < 0:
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
		return c.files.leftOut[file] && (c.sent(file) || c.files.isInput(file))
	})
	if names, flags := c.inputsFor(parts); names != "" {
		text := "these paths are only a part of an argument or of a Java class path, and are not sent: " + names
		list = append(list, hint.Add(text, "if the program needs them, add "+flags))
	}

	// A file of the project may be sent anyway, but a link there is sent without its target.
	secrets := slices.DeleteFunc(slices.Sorted(maps.Keys(c.files.secrets)), func(file string) bool {
		return in(c.loc.Root, file) && c.sent(Real(file))
	})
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
func (c *Contents) listOmitted(supplied []string) []omittedEntry {
	mentioned := c.Sources.mentionedNames(c.omitted)
	companions := make(map[string]bool)
	for at, names := range c.companionFiles {
		for _, name := range names {
			companions[join(parent(at), name)] = true
		}
	}

	isSupplied := make(map[string]bool)
	for _, file := range supplied {
		isSupplied[Real(file)] = true
	}

	// Keep the entries that the program may read.
	var list []omittedEntry
	siblings := make(map[string]int)
	for _, e := range c.omitted {
		if e.excluded || companions[e.at] {
			continue
		}
		if len(supplied) > 0 && isSupplied[Real(c.loc.localPath(e.at))] {
			continue
		}

		e.mentioned = mentioned(path.Base(e.at), !e.unlikely)
		if e.inProgram {
			e.mentioned = c.Sources.programMentions(path.Base(e.at))
		}
		if e.mention != "" {
			e.mentioned = e.mentioned && c.Sources.Mentions(e.mention)
		}
		e.likely = e.likely || e.mentioned
		if e.likely || (!e.unlikely && !c.isDivided(e.at, companions)) {
			list = append(list, e)
			siblings[parent(e.at)]++
		}
	}

	// Replace many entries of one directory by that directory.
	var merged []omittedEntry
	index := make(map[string]int)
	examined := 0
	for _, e := range list {
		c.computeSize(&e, &examined)

		dir := parent(e.at)
		isOneOfMany := siblings[dir] > maxSibling && !e.likely
		if isOneOfMany && !in(c.loc.localPath(dir), c.loc.start) {
			e.at = dir
		}
		if i, ok := index[e.at]; ok {
			merged[i].bytes += e.bytes
			continue
		}
		index[e.at] = len(merged)
		merged = append(merged, e)
	}

	// Sort the files that the program probably reads first, smallest first, because a missing
	// configuration file changes a result without an error. The other files follow, largest first.
	slices.SortStableFunc(merged, func(a, b omittedEntry) int {
		switch {
		case a.likely && b.likely:
			return cmp.Compare(a.bytes, b.bytes)
		case a.likely:
			return -1
		case b.likely:
			return 1
		}
		return cmp.Compare(b.bytes, a.bytes)
	})
	return merged
}

// isDivided reports whether each entry of a directory is sent to some task of a sweep, as its own file or as one of
// the companions.
func (c *Contents) isDivided(dir string, companions map[string]bool) bool {
	if len(c.files.perTask) == 0 {
		return false
	}

	list, err := os.ReadDir(c.loc.localPath(dir))
	isLeftOut := func(d fs.DirEntry) bool {
		at := join(dir, d.Name())
		isSent := c.files.perTask[at] != "" || companions[at]
		return !isSent && (!d.IsDir() || !c.isDivided(at, companions))
	}
	return err == nil && len(list) > 0 && !slices.ContainsFunc(list, isLeftOut)
}

// computeSize computes the size of an entry. The counter examined is shared by all calls, which stop when it
// reaches maxExamined.
func (c *Contents) computeSize(e *omittedEntry, examined *int) {
	file := Real(c.loc.localPath(e.at))
	filepath.WalkDir(file, func(_ string, d fs.DirEntry, err error) error { //nolint:errcheck // unreadable files are not counted
		*examined++
		if *examined > maxExamined {
			return fs.SkipAll
		}
		if err == nil && !d.IsDir() {
			if info, err := d.Info(); err == nil {
				e.add(info.Size())
			}
		}
		return nil
	})
}
