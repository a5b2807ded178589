package project

import (
	"cmp"
	"fmt"
	"io/fs"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/zorilla-grid/zorilla/gat/bytesize"
	"github.com/zorilla-grid/zorilla/gat/lazyregexp"
	"github.com/zorilla-grid/zorilla/gat/shellquote"
	"github.com/zorilla-grid/zorilla/launcher/format"
)

// leftOut is a file or directory below Root that is not sent.
type leftOut struct {
	at       string
	likely   bool // the program probably reads the entry
	unlikely bool // list the entry only if the program mentions it
	excluded bool // .zorillaignore excludes the entry, so list it only if it is large
	amount
}

const (
	largeLeft  = 1_000_000 // size in bytes from which an entry's size is shown
	maxLooked  = 20_000    // maximum number of files examined to compute sizes
	maxListed  = 8         // maximum number of entries listed
	maxSibling = 3         // with more entries in one directory, the directory is listed instead
)

var (
	// settings matches the names of configuration files, which programs and libraries read implicitly.
	settings = lazyregexp.New(`(?i)^\.env($|\.)|^\.(Renviron|Rprofile)$|\.(env|conf|cfg|cnf|config|ini|toml|ya?ml|nml|properties)$|config|settings|params|(^|[._])local([._]|$)`)
	// byproducts matches the names of files that compilers, editors and other tools leave behind.
	byproducts = lazyregexp.New(`^(\.(mypy_cache|pytest_cache|ruff_cache|ipynb_checkpoints|tox|nox|cache|idea|vscode|DS_Store|coverage|Rhistory|Rproj\.user|snakemake|nextflow.*)|` +
		`build|dist|target|Thumbs\.db|slurm-.*\.out)$|\.(o|pyc|class|swp|bak|egg-info)$|~$`)
)

// leave records an entry that is not sent, for [Project.Left]. List is its content if it is a directory.
func (p *Project) leave(dir, at string, d fs.DirEntry, list []fs.DirEntry, r *rules) {
	name := d.Name()
	switch {
	case slices.Contains(histories, name), name == "__pycache__", name == "node_modules", name == "sites.toml", isOurs(at):
	case d.IsDir() && len(list) == 0, isEnvironment(list), !d.Type().IsRegular() && IsResults(filepath.Join(dir, name)):
	default:
		e := leftOut{at: at, excluded: r.excluded(at, d.IsDir())}
		isDotenv := strings.HasPrefix(name, ".env")
		// In a directory with many projects, such as the home directory, nearly everything is left out.
		e.unlikely = !isDotenv && (p.few && p.sparse[parent(at)] || byproducts.MatchString(name) || isPrivate(dir, d))
		e.likely = !e.unlikely && settings.MatchString(name)
		p.left = append(p.left, e)
	}
}

// Left returns one line that names the files which are not sent though the program may read them,
// with the flags that send them. It is empty if there are none. Likely reports whether the program
// probably does read one: it holds settings, or the command or a source file mentions its name.
// Call Left after [Project.Scan].
func (p *Project) Left() (line string, likely bool) {
	list := p.listLeft()
	var parts []string
	if len(list) > 0 {
		likely = list[0].likely
		var names, flags []string
		for _, e := range list[:min(maxListed, len(list))] {
			name := p.shown(e.at)
			flags = append(flags, "--input "+shellArgument(name))
			if e.bytes >= largeLeft {
				name += " (" + bytesize.FormatCoarse(e.bytes) + ")"
			}
			names = append(names, name)
		}
		if n := len(list) - len(names); n > 0 {
			names = append(names, fmt.Sprintf("%d more", n))
		}
		pronoun := "it"
		if len(flags) > 1 {
			pronoun = "them"
		}
		parts = append(parts, fmt.Sprintf("left out: %s; %s takes %s", strings.Join(names, ", "), strings.Join(flags, " "), pronoun))
	}
	if n := len(p.unread); n > 0 {
		parts = append(parts, fmt.Sprintf("%d %s cannot be read, such as %s", n, format.Plural(n, "file"), p.shown(p.unread[0])))
	}
	warnings := slices.Clip(p.notes)
	if text := p.mentionedOutside(); text != "" {
		warnings = append(warnings, text)
	}
	return strings.Join(append(parts, warnings...), "; "), likely || len(warnings) > 0
}

// shellArgument quotes a result of [Shown] for a shell.
func shellArgument(name string) string {
	if strings.HasPrefix(name, `"`) { // a name with unprintable characters is quoted already
		return name
	}
	if rest, ok := strings.CutPrefix(name, "~/"); ok { // a shell does not expand a quoted tilde
		return "~/" + shellquote.Readable(rest)
	}
	return shellquote.Readable(name)
}

// listLeft returns the entries that [Project.Left] lists, the most important first.
func (p *Project) listLeft() []leftOut {
	if len(p.left) == 0 {
		return nil
	}
	mentioned := p.mentionedNames()
	companions := make(map[string]bool)
	for at, names := range p.beside {
		for _, name := range names {
			companions[join(parent(at), name)] = true
		}
	}
	var list []leftOut
	siblings := make(map[string]int)
	for _, e := range p.left {
		if companions[e.at] {
			continue
		}
		e.likely = !e.excluded && (e.likely || mentioned(path.Base(e.at), !e.unlikely))
		if e.likely || !e.unlikely {
			list = append(list, e)
			siblings[parent(e.at)]++
		}
	}
	var merged []leftOut
	index := make(map[string]int)
	looked := 0
	for _, e := range list {
		p.weigh(&e, &looked)
		if e.excluded && e.bytes < largeLeft {
			continue
		}
		dir := parent(e.at)
		if siblings[dir] > maxSibling && !e.likely && !in(filepath.Join(p.Root, filepath.FromSlash(dir)), p.start) {
			e.at = dir
		}
		if i, ok := index[e.at]; ok {
			merged[i].bytes += e.bytes
			continue
		}
		index[e.at] = len(merged)
		merged = append(merged, e)
	}
	// Small files come first among the likely ones: a missing configuration file changes a result without
	// an error.
	slices.SortStableFunc(merged, func(a, b leftOut) int {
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

// weigh computes the size of an entry. Looked counts the files examined by all calls, which stop at
// maxLooked.
func (p *Project) weigh(e *leftOut, looked *int) {
	file := Real(filepath.Join(p.Root, filepath.FromSlash(e.at)))
	filepath.WalkDir(file, func(_ string, d fs.DirEntry, err error) error { //nolint:errcheck // what cannot be read is not counted
		*looked++
		if *looked > maxLooked {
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
