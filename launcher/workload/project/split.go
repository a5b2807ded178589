package project

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/gat/x/lazyregexp"
	"github.com/zorilla-grid/zorilla/launcher/internal/command"
)

// The characters that separate the parts of an argument. Windows has a semicolon where Unix has a colon.
const (
	colons     = ":" + string(os.PathListSeparator)
	separators = "=," + colons
)

// A lookup selects the paths that [Args.translate] searches for on this machine.
type lookup int

const (
	lookupNone     lookup = iota // only replace the paths that another argument has named
	lookupExisting               // existing files
	lookupAll                    // also patterns, new files, and paths at sites
)

// A part is a piece of an argument that may be a path.
type part struct {
	start, end    int  // byte offsets in the argument
	before, after byte // the separators around the part; 0 at either end of the argument
	exists        bool // a local file or directory has this path
	remote        bool // the part is a URL or a path on another machine, and extends to the end of the argument
}

func (p part) touchesColon() bool { return isColon(p.before) || isColon(p.after) }

func isColon(c byte) bool { return strings.IndexByte(colons, c) >= 0 }

// translate finds the paths in an argument, selects their files, and returns the argument for the workers. All text of
// a command passes through it. It tries the whole argument and the value of KEY=VALUE as one path, and then the parts.
func (a *Args) translate(word string, l lookup) string {
	if strings.HasPrefix(word, "s") && substitution.MatchString(word) && !a.existsLocally(word) {
		l = lookupNone
	}
	parts := a.split(word, l)

	for _, start := range wholeStarts(word) {
		text := word[start:]
		key := word[:start]
		followsOption := key != "" && !strings.HasSuffix(key, "=")
		isLookedUp := l != lookupNone && mayBePath(text)

		to := ""
		ok := false
		switch {
		case !isLookedUp, a.searchEntries[text] && strings.HasSuffix(text, "*"):
		case strings.Contains(text, Placeholder):
			if !a.isList(word, parts, start) {
				to, ok = a.template(text)
			}
		case a.existsLocally(text):
			to, ok = a.path(text, named)
		case l == lookupExisting, followsOption:
		case !a.isList(word, parts, start):
			to, ok = a.path(text, named)
		case strings.Contains(text, "{") && !a.inImage(text): // the commas may belong to a pattern such as {a,b}.txt
			file, portable := a.absolute(text)
			to, ok = a.pattern(text, file, portable)
			ok = ok && (portable || to != text)
		}

		if ok && to != text {
			return key + to
		}
		if ok {
			l = lookupNone
		}
	}

	allExist := !slices.ContainsFunc(parts, func(p part) bool { return !p.exists && p.after != '=' })
	for _, p := range slices.Backward(parts) {
		text := word[p.start:p.end]
		to := ""
		ok := false
		if l != lookupNone && mayBePath(text) {
			to, ok = a.part(text, p, l, allExist)
		}
		if !ok || to == text {
			to = a.replaceKnown(text)
		}
		if to != text {
			word = word[:p.start] + to + word[p.end:]
		}
	}
	return word
}

// substitution matches a command of sed or Perl whose delimiter is a separator, such as s,../,,g. Its paths are text.
var substitution = lazyregexp.New(`^s(,.*,.*,|:.*:.*:)\w*(;|$)`)

// optionPrefix matches "@" or a short option such as -I, directly before a path.
var optionPrefix = lazyregexp.New(`^(?:(@)|(-[A-Za-z])[^/.=]*[/.])`)

// prefixLength returns the length of the [optionPrefix] of text, or 0.
func prefixLength(text string) int {
	if !strings.HasPrefix(text, "@") && !strings.HasPrefix(text, "-") {
		return 0 // this avoids the regular expression for most values of a sweep
	}
	m := optionPrefix.FindStringSubmatch(text)
	if m == nil {
		return 0
	}
	return len(m[1]) + len(m[2])
}

// wholeStarts returns the offsets at which a path may start that extends to the end of an argument.
func wholeStarts(word string) []int {
	value := strings.IndexByte(word, '=') + 1
	if strings.Contains(word[:value], "://") { // the query of a URL
		return nil
	}
	return slices.Compact([]int{0, value, value + prefixLength(word[value:])})
}

// split divides an argument at the [separators]. A part includes separators if an existing file has that name.
func (a *Args) split(word string, l lookup) (parts []part) {
	for start := 0; start < len(word); {
		p := part{start: start}
		if start > 0 {
			p.before = word[start-1]
		}

		rest := word[start:]
		if (!isColon(p.before) && a.isRemote(rest)) || (strings.Contains(rest, "://") && urlStart.MatchString(rest)) {
			p.end = len(word)
			p.remote = true
			return append(parts, p)
		}

		length := a.existingLength(rest, l)
		if n := prefixLength(rest); n > 0 && length == 0 {
			p.start += n
			length = a.existingLength(rest[n:], l)
		}
		p.exists = length > 0
		if !p.exists {
			length = lengthBefore(word[p.start:], separators)
		}

		p.end = p.start + length
		if p.end < len(word) {
			p.after = word[p.end]
		}
		parts = append(parts, p)
		start = p.end + 1
	}
	return parts
}

// lengthBefore returns the length of text up to the first of the given characters. It skips a drive letter.
func lengthBefore(text, chars string) int {
	drive := len(filepath.VolumeName(text))
	if i := strings.IndexAny(text[drive:], chars); i >= 0 {
		return drive + i
	}
	return len(text)
}

// existingLength returns the length of the longest path of an existing file with which text starts, or 0. The path must
// end at a separator.
func (a *Args) existingLength(text string, l lookup) int {
	if l == lookupNone {
		return 0
	}

	lengths := []int{lengthBefore(text, colons), lengthBefore(text, ","), lengthBefore(text, ","+colons), lengthBefore(text, separators)}
	slices.Sort(lengths)
	for _, n := range slices.Backward(slices.Compact(lengths)) {
		if mayBePath(text[:n]) && !strings.Contains(text[:n], Placeholder) && a.existsLocally(text[:n]) {
			return n
		}
	}
	return 0
}

// The starts of a URL and of a path on another machine. Either may be inside the text of a program.
var (
	urlStart  = lazyregexp.New(`^[^=,:]*\w://`)
	hostStart = lazyregexp.New(`^(?:[^=,:]*[\s'"(])?(\w[\w.@-]*):`)
)

// isRemote reports whether text starts with a path on another machine, as in SITE:PATH, USER@HOST:PATH and HOST:/PATH.
// An unknown name before further colons is a keyword, as in CLIP:/data/adapters.fa:2:30.
func (a *Args) isRemote(text string) bool {
	if !strings.Contains(text, ":") || filepath.VolumeName(text) != "" {
		return false
	}
	m := hostStart.FindStringSubmatch(text)
	if m == nil || a.searchEntries[m[1]] {
		return false
	}

	name := m[1]
	rest := text[len(m[0]):]
	if slices.Contains(a.sites, name) || strings.Contains(name, "@") {
		return true
	}
	return strings.HasPrefix(rest, "/") && !strings.Contains(rest, ":") && !a.existsLocally(name)
}

// rooted matches the start of a path that is not below the current directory.
var rooted = lazyregexp.New(`^(~|\.\.)?/`)

// isList reports whether the text of an argument from the offset start on has several parts, of which some are paths.
// Otherwise its separators may belong to the name of a new file, as in ../out/lr=0.1,seed=2.csv.
func (a *Args) isList(word string, parts []part, start int) bool {
	first := slices.IndexFunc(parts, func(p part) bool { return p.end > start })
	if first < 0 || first == len(parts)-1 {
		return false
	}

	head := word[parts[first].start:parts[first].end]
	isNewFile := !parts[first].exists && !isColon(parts[first].after) && hasSlash(head) && !hasSlash(word[parts[first].end:])
	return !isNewFile && slices.ContainsFunc(parts[first:], func(p part) bool {
		text := word[p.start:p.end]
		if p.exists {
			file, _ := a.absolute(text)
			return hasSlash(text) || isRegular(file)
		}
		return a.searchEntries[text] || (p.start > start && rooted.MatchString(text))
	})
}

// part is like [Args.path] for a part of an argument. A part may be a path only by chance, so it selects less. Next to a
// colon it selects no directory, unless it is an entry of a search path. Elsewhere it selects a directory only as
// the value of KEY=PATH, or if allExist, which means that the argument is a list of existing files.
func (a *Args) part(text string, p part, l lookup, allExist bool) (to string, ok bool) {
	switch {
	case p.remote:
		a.noteRemote(text)
		return "", false
	case strings.Contains(text, Placeholder):
		return a.template(text)
	case a.searchEntries[text] && a.inImage(text):
		return "", false
	case a.searchEntries[text] && filepath.Base(text) == "*":
		return a.jars(text)
	}

	if !p.exists && !a.searchEntries[text] {
		mayBeNew := l == lookupAll && rooted.MatchString(text) && !isColon(p.before) && p.after != '='
		mayBePattern := l == lookupAll && hasSlash(text) && !p.touchesColon() && strings.ContainsAny(text, "*?[")
		if mayBeNew || mayBePattern {
			return a.path(text, listed)
		}
		return "", false
	}

	file, portable := a.absolute(text)
	isValue := hasSlash(text) && p.before == '='
	isListedDir := !p.touchesColon() && !in(file, a.loc.Root) && (isValue || (allExist && p.after != '='))
	isOfHost := isShared(Real(file)) || filepath.Dir(file) == "/"
	switch {
	case a.searchEntries[text] && !in(a.loc.Root, file) && a.local.isRestricted(file) && command.JarsIn(file) != nil:
		to, ok = a.jars(text + "/*") // a directory of modules, for example in ~/.m2
		return strings.TrimSuffix(to, "/*"), ok
	case isRegular(file), isListedDir, a.searchEntries[text] && exists(file), hasSlash(text) && a.files.isInput(file):
		return a.path(text, listed)
	case p.exists && hasSlash(text) && !a.inImage(text) && !isOfHost && a.knownPrefix(text) == "":
		a.files.leaveOut(file, portable)
	}
	return "", false
}

// localInRemote captures the path in text that may be a file of this machine, as in file:///a and KEY:/a.
var localInRemote = lazyregexp.New(`^(\w+):(?://)?(/[^?,]*)`)

// noteRemote adds a warning if a part that is left unchanged, as a URL or a path on another machine, names a local file.
func (a *Args) noteRemote(text string) {
	m := localInRemote.FindStringSubmatch(text)
	isUnchanged := !a.remote && !a.local.untrusted.IsSet() // a worker on this machine finds the file
	if m == nil || isUnchanged || slices.Contains(a.sites, m[1]) || a.inImage(m[2]) {
		return
	}
	if file := filepath.Clean(m[2]); exists(file) && !isShared(file) {
		problem := fmt.Sprintf("%s is a URL or a path on another machine, so it does not lead to your %s on a worker", text, Shown(a.loc.workDir, file))
		a.files.warn(hint.Add(problem, "to use your file, write its path relative to the current directory"))
	}
}

func hasSlash(text string) bool { return strings.Contains(filepath.ToSlash(text), "/") }

func isRegular(file string) bool {
	info, err := os.Stat(file)
	return err == nil && info.Mode().IsRegular()
}
