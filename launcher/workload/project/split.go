package project

import (
	"fmt"
	"maps"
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

// isKey reports whether the part is the key of KEY=VALUE.
func (p part) isKey() bool { return p.after == '=' }

func isColon(c byte) bool { return strings.IndexByte(colons, c) >= 0 }

// translate finds the paths in an argument, selects their files, and returns the argument for the workers. All text of
// a command passes through it. It tries the whole argument and the value of KEY=VALUE as one path, and then the parts.
// There are examples in cmd/zorilla/testdata/one_place.txt.
func (a *Args) translate(word string, l lookup) string {
	if isSubstitution(word) && !a.existsLocally(word) {
		l = lookupNone
	}
	parts := a.split(word, l)

	for _, start := range wholeStarts(word) {
		to, ok := a.wholePath(word, parts, start, l)
		if !ok {
			continue
		}
		if to != word[start:] {
			return word[:start] + to
		}
		l = lookupNone // the text is one path and needs no change, so its parts must not select further files
	}
	return a.translateParts(word, parts, l)
}

// wholePath is like [Args.path] for the text of an argument from the offset start to its end.
func (a *Args) wholePath(word string, parts []part, start int, l lookup) (to string, ok bool) {
	text := word[start:]
	if l == lookupNone || !mayBePath(text) {
		return "", false
	}
	if a.searchEntries[text] && strings.HasSuffix(text, "*") {
		return "", false // DIR/* in a class path is no pattern; Args.part selects its jars
	}

	if strings.Contains(text, Placeholder) {
		if a.isList(word, parts, start) {
			return "", false
		}
		return a.template(text)
	}
	if a.existsLocally(text) {
		return a.path(text, named)
	}

	// The text may still be a new file, a pattern, or a path at a site.
	followsOption := start > 0 && word[start-1] != '=' // as in -Idir and @file
	if l == lookupExisting || followsOption {
		return "", false
	}
	if !a.isList(word, parts, start) {
		return a.path(text, named)
	}

	// The text looks like a list, but its commas may belong to a pattern such as {a,b}.txt.
	if !strings.Contains(text, "{") || a.inImage(text) {
		return "", false
	}
	file, portable := a.absolute(text)
	to, ok = a.pattern(text, file, portable)
	worksAtWorker := portable || to != text
	return to, ok && worksAtWorker
}

// translateParts translates each part of an argument separately, and returns the argument.
func (a *Args) translateParts(word string, parts []part, l lookup) string {
	isMissing := func(p part) bool { return !p.exists && !p.isKey() }
	allExist := !slices.ContainsFunc(parts, isMissing)

	// Go backward, so that a replacement does not move the parts that remain.
	for _, p := range slices.Backward(parts) {
		text := word[p.start:p.end]
		to := text
		if l != lookupNone && mayBePath(text) {
			if translated, ok := a.part(text, p, l, allExist); ok {
				to = translated
			}
		}
		if to == text {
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

func isSubstitution(word string) bool {
	return strings.HasPrefix(word, "s") && substitution.MatchString(word) // the first test is faster
}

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
		isOnOtherMachine := !isColon(p.before) && a.isRemote(rest)
		if isOnOtherMachine || startsWithURL(rest) {
			p.end = len(word)
			p.remote = true
			return append(parts, p)
		}

		length := a.existingLength(rest, l)
		if n := prefixLength(rest); n > 0 && length == 0 { // try again without the @ or the short option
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

	lengths := []int{
		lengthBefore(text, colons),
		lengthBefore(text, ","),
		lengthBefore(text, ","+colons),
		lengthBefore(text, separators),
	}
	slices.Sort(lengths)
	for _, n := range slices.Backward(slices.Compact(lengths)) {
		name := text[:n]
		isLiteralPath := mayBePath(name) && !strings.Contains(name, Placeholder)
		if isLiteralPath && a.existsLocally(name) {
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

func startsWithURL(text string) bool {
	return strings.Contains(text, "://") && urlStart.MatchString(text) // the first test is faster
}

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
	isOneAbsolutePath := strings.HasPrefix(rest, "/") && !strings.Contains(rest, ":")
	return isOneAbsolutePath && !a.existsLocally(name) // a local file is no host, as in -v data:/data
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

	head := parts[first]
	hasOnlyFirstSlash := hasSlash(word[head.start:head.end]) && !hasSlash(word[head.end:])
	isNewFile := hasOnlyFirstSlash && !head.exists && !isColon(head.after)
	if isNewFile {
		return false
	}

	isPath := func(p part) bool {
		text := word[p.start:p.end]
		if p.exists { // a plain word may only happen to be the name of a directory
			file, _ := a.absolute(text)
			return hasSlash(text) || isRegular(file)
		}
		startsAnotherPath := p.start > start && rooted.MatchString(text)
		return startsAnotherPath || a.searchEntries[text]
	}
	return slices.ContainsFunc(parts[first:], isPath)
}

// part is like [Args.path] for a part of an argument. A part may be a path only by chance, so it selects less. AllExist
// means that the argument is a list of existing files.
func (a *Args) part(text string, p part, l lookup, allExist bool) (to string, ok bool) {
	isSearchEntry := a.searchEntries[text]
	switch {
	case p.remote:
		return a.remotePart(text)
	case strings.Contains(text, Placeholder):
		return a.template(text)
	case isSearchEntry && a.inImage(text):
		return "", false
	case isSearchEntry && filepath.Base(text) == "*":
		return a.jars(text)
	case isSearchEntry || p.exists:
		return a.existingPart(text, p, allExist)
	case l == lookupAll:
		return a.missingPart(text, p)
	}
	return "", false
}

// missingPart is [Args.part] for a part that names no local file. It may be a new file or a pattern.
func (a *Args) missingPart(text string, p part) (to string, ok bool) {
	mayBeNew := rooted.MatchString(text) && !isColon(p.before) && !p.isKey()
	mayBePattern := hasSlash(text) && !p.touchesColon() && strings.ContainsAny(text, "*?[")
	if mayBeNew || mayBePattern {
		return a.path(text, listed)
	}
	return "", false
}

// existingPart is [Args.part] for a part that names a local file or directory, or is an entry of a search path.
//
// Next to a colon it selects no directory, unless that is an entry of a search path or an input. Otherwise an option
// such as -v ../data:/data would send all of the directory. Elsewhere it also selects a directory as the value of
// KEY=PATH, or if allExist.
func (a *Args) existingPart(text string, p part, allExist bool) (to string, ok bool) {
	file, portable := a.absolute(text)

	if a.searchEntries[text] {
		isRestricted := !in(a.loc.Root, file) && a.local.isRestricted(file)
		if isRestricted && command.JarsIn(file) != nil { // a directory of modules, for example in ~/.m2
			to, ok = a.jars(text + "/*")
			return strings.TrimSuffix(to, "/*"), ok
		}
		if exists(file) {
			return a.path(text, listed)
		}
	}

	isValue := hasSlash(text) && p.before == '='
	isListElement := allExist && !p.isKey()
	containsProject := in(file, a.loc.Root)
	maySelectDir := (isValue || isListElement) && !p.touchesColon() && !containsProject
	if maySelectDir || isRegular(file) {
		return a.path(text, listed)
	}
	if !hasSlash(text) {
		return "", false
	}
	if a.files.isInput(file) {
		return a.path(text, listed)
	}

	// Report that the path is not sent, unless a worker has it from its image, its host or another argument.
	if !p.exists || a.inImage(text) {
		return "", false
	}
	isOfHost := isShared(Real(file)) || filepath.Dir(file) == "/"
	if isOfHost || a.knownPrefix(text) != "" {
		return "", false
	}

	mayBeOnPath := filepath.Base(file) == "bin" // an entry of PATH may mean each host's own programs
	if !mayBeOnPath {
		a.requirePart(text)
	}
	a.files.leaveOut(file, portable || a.mounted[file])
	return "", false
}

// requirePart records a part of an argument that names an existing file or directory, but neither sends nor rewrites it.
// [Project.CheckParts] refuses the run unless workers get it for another reason. The value in a.required reports whether
// the unchanged part then leads to it.
func (a *Args) requirePart(text string) {
	file, portable := a.absolute(text)
	isAbsolute := filepath.IsAbs(text)
	isTrusted := !a.local.untrusted.IsSet()

	reachesOriginal := isAbsolute && isTrusted && a.sameLogin
	mayBeChance := a.namesHosts || in(file, a.loc.Root)
	if reachesOriginal || mayBeChance || a.local.isRestricted(file) {
		return
	}

	isMounted := a.MayMount && isAbsolute && in(a.loc.Root, file)
	if isMounted {
		a.mounted[file] = true
	}
	if leadsThere, isListed := a.required[file]; leadsThere || !isListed {
		a.required[file] = portable || isMounted
	}
}

// PartsNeedMount reports whether a part of an argument has an absolute path below Root that is not rewritten.
func (p *Project) PartsNeedMount() bool {
	for file := range p.Args.mounted {
		if p.Args.required[file] && !p.excludes(file, !isRegular(file)) {
			return true
		}
	}
	return false
}

// localInRemote captures the path in text that may be a file of this machine, as in file:///a and KEY:/a. In
// s3://data/a, the path starts with the name of a host.
var localInRemote = lazyregexp.New(`^(\w+):(?://+)?(/[^/?,][^?,]*)`)

// remotePart is [Args.part] for a URL or a path on another machine. Such a text may also name a local file. It is
// rewritten to the worker's copy only if the user has sent that file with --input.
func (a *Args) remotePart(text string) (to string, ok bool) {
	m := localInRemote.FindStringSubmatch(text)
	workersSeeLocalFiles := !a.remote && !a.local.untrusted.IsSet()
	if m == nil || workersSeeLocalFiles {
		return "", false
	}

	prefix := m[1]
	name := m[2]
	file := filepath.Clean(name)
	isOfHost := slices.Contains(a.sites, prefix) || a.inImage(name) || isShared(file)
	if isOfHost || !exists(file) {
		return "", false
	}

	if a.files.isInput(file) && !a.namesHosts {
		to, ok = a.path(name, listed)
		return strings.TrimSuffix(m[0], name) + to + text[len(m[0]):], ok
	}

	a.requirePart(name)
	if !a.required[file] {
		problem := fmt.Sprintf("%s is a URL or a path on another machine, so it does not lead to your %s on a worker", text, Shown(a.loc.workDir, file))
		a.files.warn(hint.Add(problem, "to use your file, write its path relative to the current directory"))
	}
	return "", false
}

// CheckParts returns an error if a part of an argument names a file or directory that workers would lack. Many programs
// would succeed without it, and give a wrong result. Call it after [Project.Scan].
func (p *Project) CheckParts() error {
	parts := p.options.Read.Parts
	for _, file := range slices.Sorted(maps.Keys(parts)) {
		isSent := p.Contents.sent(file) || p.Files.perTask[p.Files.at(file)] != ""
		isReached := parts[file] && isSent
		if isReached || p.excludes(file, !isRegular(file)) {
			continue
		}

		line := p.ignoreLine(file)
		if in(p.Root, file) {
			line = "/" + line
		}
		name := Shown(p.workDir, file)
		err := fmt.Errorf("a part of an argument names %s, which is not sent unless you ask for that", name)
		err = hint.Errorf(err, "to send it, add --input %s", ShellArgument(name))
		return hint.Errorf(err, "if the argument means something else, add the line %s to %s", line, p.shown(ownRules))
	}
	return nil
}

func hasSlash(text string) bool { return strings.Contains(filepath.ToSlash(text), "/") }

func isRegular(file string) bool {
	info, err := os.Stat(file)
	return err == nil && info.Mode().IsRegular()
}
