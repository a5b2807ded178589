package workload

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/bmatcuk/doublestar/v4"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/gat/x/textfile"
	"github.com/zorilla-grid/zorilla/gat/x/usershell"
	"github.com/zorilla-grid/zorilla/launcher/format"
	"github.com/zorilla-grid/zorilla/launcher/sites"
	"github.com/zorilla-grid/zorilla/launcher/workload/project"
	"github.com/zorilla-grid/zorilla/launcher/workload/tasks"
)

// A valueReader finds the values of a sweep in files, here or at a site, and on standard input.
type valueReader struct {
	dir      string    // see [Job].Dir
	stdin    io.Reader // may be nil
	boundary project.Boundary
	data     Data

	saved map[string][]byte // see [Job].Lists
}

func (v valueReader) path(name string) string { return format.PathIn(v.dir, name) }

// readList reads a list of values from a file, or from standard input if the name is "-".
func (v valueReader) readList(name string) ([]byte, error) {
	if data, ok := v.data.Lists[name]; ok {
		return data, nil
	}

	read := v.readLocalList
	if _, ok := sites.ParsePath(name); ok {
		read = v.data.read
	}
	data, err := read(name)
	if err == nil && v.data.Lists != nil {
		v.data.Lists[name] = data
	}
	return data, err
}

func (v valueReader) readLocalList(name string) ([]byte, error) {
	if data, ok := v.saved[name]; ok && !v.canReadAgain(name) {
		return data, nil
	}

	from := v.stdin
	if name != "-" {
		f, err := os.Open(v.path(name))
		if err != nil {
			return nil, err
		}
		defer f.Close()
		if info, err := f.Stat(); err == nil && info.Size() > tasks.MaxFileSize {
			return nil, fmt.Errorf("%s: %w", name, &textfile.SizeError{Limit: tasks.MaxFileSize})
		}
		from = f
	}
	if from == nil {
		return nil, errors.New("standard input is not available")
	}

	data, err := tasks.ReadFile(from)
	switch {
	case err != nil && name == "-":
		return nil, fmt.Errorf("standard input: %w", err)
	case err != nil:
		return nil, fmt.Errorf("%s: %w", name, err)
	case name == "-":
		return data, nil
	}
	return data, v.boundary.CheckLink(v.path(name))
}

// glob finds files as a shell does: sorted, and without hidden files. Only a pattern at a site gives results of the form
// SITE:/PATH, even if a local directory has a name such as "das:". Likewise, a directory "~" is not the home directory.
func (v valueReader) glob(pattern string) ([]string, error) {
	if p, ok := sites.ParsePath(pattern); ok {
		return v.data.glob(p)
	}
	if home, err := os.UserHomeDir(); err == nil && strings.HasPrefix(filepath.ToSlash(pattern), "~/") {
		pattern = home + pattern[1:]
	}

	found, err := v.globLocal(pattern)
	if strings.Contains(pattern, "**") {
		found = slices.DeleteFunc(found, func(name string) bool { return v.isStray(pattern, name) })
	}
	for i, name := range found {
		if _, ok := parseSiteValue(name); ok || strings.HasPrefix(name, "~/") {
			found[i] = "./" + name
		}
	}
	return found, err
}

// recordNames are the entries of an output directory that describe its runs, and that a pattern for data may match.
var recordNames = []string{tasks.TableName, "report.json", "receipt.json", "runs"}

// isStray reports whether a match of a pattern is in zorilla-runs or among the records of an output directory, although
// the pattern does not name those. Each run adds such files, so they would become new tasks of every rerun.
func (v valueReader) isStray(pattern, match string) bool {
	named := strings.Split(filepath.ToSlash(pattern), "/")
	for path := match; path != filepath.Dir(path); path = filepath.Dir(path) {
		name := filepath.Base(path)
		isOurs := project.IsRuns(path) || (slices.Contains(recordNames, name) && project.IsResults(v.path(filepath.Dir(path))))
		if isOurs && !slices.Contains(named, name) {
			return true
		}
	}
	return false
}

func (v valueReader) globLocal(pattern string) ([]string, error) {
	needsNoDir := v.dir == "" || filepath.IsAbs(pattern)
	if needsNoDir && !strings.Contains(pattern, "**") {
		found, err := doublestar.FilepathGlob(pattern, doublestar.WithNoHidden())
		slices.Sort(found)
		return found, err
	}

	// The name of Dir may contain wildcards, so it must not become part of the pattern.
	base, rest := doublestar.SplitPattern(filepath.ToSlash(filepath.Clean(pattern)))
	found, err := project.Glob(v.path(base), rest)
	for i, name := range found {
		found[i] = filepath.Join(base, name)
	}
	slices.Sort(found)
	return found, err
}

// checkExpansion detects a glob or a list that the user's shell has expanded. The first value then
// belongs to the flag, and the others look like the beginning of the command.
func (v valueReader) checkExpansion(spec *FullSpec) error {
	isFile := func(name string) bool { return exists(v.path(name)) }

	for _, first := range spec.Each {
		if strings.ContainsAny(first, "*?[{@") || first == "-" {
			continue
		}
		more := leadingArgs(spec.Command, func(word string) bool { return v.likelySameGlob(first, word) && isFile(word) })
		if len(more) > 0 && isFile(first) {
			return hint.Errorf(errors.New("your shell expanded the pattern of --each"), "quote the pattern: --each '%s'", commonPattern(first, more))
		}
	}

	for _, first := range spec.Grid {
		name, value, _ := strings.Cut(first, "=")
		values := []string{value}
		for _, word := range leadingArgs(spec.Command, func(word string) bool { return strings.HasPrefix(word, name+"=") }) {
			values = append(values, strings.TrimPrefix(word, name+"="))
		}
		if len(values) > 1 {
			return hint.Errorf(errors.New("your shell expanded the braces in the value of --grid"), "use --grid %s", usershell.Quote(name+"="+strings.Join(values, ",")))
		}
	}

	for _, first := range spec.Array {
		more := leadingArgs(spec.Command, func(word string) bool { return word != "" && strings.Trim(word, "0123456789") == "" && !isFile(word) })
		if len(more) == 1 {
			return hint.Errorf(errors.New("the numbers of --array must be a single argument"), "use --array %s", usershell.Quote(first+","+more[0]))
		}
		if len(more) > 1 {
			return hint.Errorf(errors.New("the numbers of --array must be a single argument"), "use --array %s-%s", first, more[len(more)-1])
		}
	}
	return nil
}

// leadingArgs returns the leading arguments of a command for which match is true. The result never
// includes the last argument.
func leadingArgs(words []string, match func(string) bool) []string {
	n := 0
	for n < len(words)-1 && match(words[n]) {
		n++
	}
	return words[:n]
}

// likelySameGlob reports whether two files are in one directory and have the same extension. Without
// an extension, the second file must not be executable.
func (v valueReader) likelySameGlob(a, b string) bool {
	if filepath.Dir(a) != filepath.Dir(b) || filepath.Ext(a) != filepath.Ext(b) {
		return false
	}
	info, err := os.Stat(v.path(b))
	return filepath.Ext(b) != "" || (err == nil && info.Mode()&0o111 == 0)
}

// commonPattern returns a glob with the directory and the extension that some file names share.
func commonPattern(first string, more []string) string {
	prefix := first
	suffix := first
	for _, name := range more {
		for !strings.HasPrefix(name, prefix) {
			prefix = prefix[:len(prefix)-1]
		}
		for !strings.HasSuffix(name, suffix) {
			suffix = suffix[1:]
		}
	}

	extension := ""
	if i := strings.LastIndex(suffix, "."); i >= 0 {
		extension = suffix[i:]
	}
	return prefix[:strings.LastIndex(filepath.ToSlash(prefix), "/")+1] + "*" + extension
}
