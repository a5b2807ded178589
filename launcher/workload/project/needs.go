package project

import (
	"cmp"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/zorilla-grid/zorilla/launcher/internal/secret"
	"github.com/zorilla-grid/zorilla/launcher/workload/literals"
	"github.com/zorilla-grid/zorilla/staging"
	"github.com/zorilla-grid/zorilla/staging/envdir"
)

// A need is a path that the started program reads, and that the usual rules leave out completely or in part.
type need struct {
	path    string // absolute; may have wildcards
	source  string // see [literals.Input]
	problem problem

	isUnclear bool // see [literals.Input]
	isCertain bool // see [isCertain]
	isGuess   bool // see [needFinder.guessNeeds]

	files []string // the paths below Root that are left out
	dirs  []string // likewise; they only have to exist
	size  amount
	taken []string // the paths below Root that it has added to [needFinder].taken

	credentials []string // the local paths of the files that stay behind because they assign a password or a token

	links   []string // the links below Root through which it leads; they do not bring all of their targets
	outside []place  // what it needs of their targets outside Root
}

// A problem is the reason why a need is not sent.
type problem int

const (
	noProblem     problem = iota
	isTooLarge            // together with the smaller needs, it exceeds maxFiles or maxBytes
	hasResultCode         // a site or a sandbox may have written a script or a program in it
	isOutside             // it is not in Root
	isLastResults         // the link will point to the results of the new run
	isUnclear             // the program reads only some of the files
	isForStranger         // the job has a sandbox or guests, or its command is not the user's own
	isInSharedDir         // the job starts in a directory such as the home directory
	needsEvidence         // it is a guess, for a link, a directory, or a result that the program may only write again
)

// A needFinder compares the inputs of the started program with the result of a scan.
type needFinder struct {
	*scanner
	found *Contents
	rules *rules // the .zorillaignore files of the directories that have been entered

	ownDirs []string // [Options].Own without links

	entries map[string]entryKind // cache of [needFinder.kindOf]
	taken   map[string]bool      // the paths that belong to some need
	secrets []string             // the local paths of the secrets that have been passed over

	hasModes   bool            // see [isCode]; known after the first output directory
	hasGap     map[string]bool // the entries that the scan has left out, and the directories above them
	companions map[string]bool // see [Contents.companionSet]
}

// An entryKind says how the program's text can select an entry below Root.
type entryKind int

const (
	unselectable entryKind = iota
	userEntry
	resultEntry // it is in an output directory
	outputDir   // it is an output directory or zorilla-runs; a wildcard matches only its results
)

func (s *scanner) newNeedFinder(found *Contents) *needFinder {
	f := &needFinder{
		scanner: s,
		found:   found,
		rules:   found.rules,
		entries: map[string]entryKind{"": userEntry},
		taken:   make(map[string]bool),

		hasGap:     make(map[string]bool),
		companions: found.companionSet(),
	}
	if f.rules == nil {
		f.rules = s.git.rootRules(s.loc.Root, true)
	}
	for at := range found.excluded {
		for ; at != "" && !f.hasGap[at]; at = parent(at) {
			f.hasGap[at] = true
		}
	}
	for _, dir := range s.options.Own {
		f.ownDirs = append(f.ownDirs, Real(dir))
	}
	return f
}

// UnsentRemovals returns the local files that the program removes, and that the latest scan has left out. A worker cannot
// report their removal. Files that .zorillaignore lists, environments and the byproducts of tools do not count.
func (p *Project) UnsentRemovals() (files []string) {
	removed := p.options.Read.Removed
	if len(removed) == 0 || p.Files.all {
		return nil
	}

	f := p.scanner.newNeedFinder(p.Contents)
	for _, input := range removed {
		if !in(p.Root, input.Pattern) {
			continue
		}
		n := f.examine(input)
		for _, at := range n.files {
			files = append(files, p.localPath(at))
		}
		files = append(files, n.credentials...)
	}
	return append(files, f.secrets...)
}

// findNeeds returns the needs of the started program, the smallest first, and the secrets that its paths match.
func (s *scanner) findNeeds(found *Contents) (needs []need, secrets []string) {
	f := s.newNeedFinder(found)
	inputs := slices.Clone(s.options.Read.Inputs)
	slices.SortStableFunc(inputs, func(a, b literals.Input) int { return cmp.Compare(f.rank(a), f.rank(b)) })
	for _, input := range inputs {
		n := f.examine(input)
		if !n.isEmpty() {
			needs = append(needs, n)
		}
	}

	slices.SortStableFunc(needs, func(a, b need) int { return cmp.Compare(a.size.weight(), b.size.weight()) })
	var total amount
	for i := range needs {
		n := &needs[i]
		sum := total.plus(n.size)
		switch {
		case n.problem != noProblem: // it is not sent anyway
		case sum.exceedsLimits():
			n.problem = isTooLarge
		default:
			total = sum
		}
	}
	return append(needs, f.guessNeeds(total)...), f.secrets
}

// isCertain reports whether the program's code reads the content of all files that an input matches.
func isCertain(input literals.Input) bool {
	return !input.OnlyTested && !input.IsUnclear && !input.IsOptional
}

// rank orders the inputs, because a file belongs to the first need that matches it. The unclear ones come last, since
// the others may leave nothing of them. If nothing is added, the certain ones come first, since only they stop the job.
func (f *needFinder) rank(input literals.Input) int {
	switch {
	case f.options.Read.AddsNothing && isCertain(input):
		return 0
	case !input.IsUnclear:
		return 1
	}
	return 2
}

// examine returns the need for an input.
func (f *needFinder) examine(input literals.Input) need {
	n := need{path: input.Pattern, source: input.Source, isUnclear: input.IsUnclear, isCertain: isCertain(input)}
	switch {
	case in(n.path, f.loc.start): // such as "..", which programs use to find their project
	case in(f.loc.Root, n.path):
		f.match(&n, "", strings.Split(slashed(f.loc.Root, n.path), "/"), !input.IsTree)
	case !in(f.loc.Root, input.Source): // [Args] rewrites the paths of the command, and a program from elsewhere comes alone
	case !input.OnlyTested && f.isMissingOutside(n.path):
		n.problem = isOutside
	}

	switch {
	case !n.isUnclear: // the need stays as it is
	case n.size.files > 0 && n.problem == noProblem:
		n.problem = isUnclear
	case n.problem == noProblem:
		return need{}
	}
	return n
}

func (n need) isEmpty() bool {
	return len(n.files)+len(n.dirs)+len(n.links)+len(n.credentials) == 0 && n.problem == noProblem
}

// hasContent reports whether a need is for more than empty directories.
func (n need) hasContent() bool { return n.size.files > 0 || n.problem != noProblem }

// isMissingOutside reports whether a pattern outside Root matches a file, and the user has not decided about it.
func (f *needFinder) isMissingOutside(pattern string) bool {
	file := fixedPart(pattern)
	if f.taken[file] || in(file, f.loc.Root) || isShared(file) || !f.local.untrusted.Allows(file) {
		return false
	}
	f.taken[file] = true

	matches, _ := filepath.Glob(pattern) // a malformed pattern matches nothing
	isDecided := f.files.placed(file) != "" || f.files.placeOf[file] != 0 || f.rules.excluded(filepath.Base(file), !isRegular(file))
	return len(matches) > 0 && !isDecided && !f.local.isRestricted(file) // [Project.CheckSecrets] reports a secret
}

// fixedPart returns the longest path without a wildcard with which a pattern starts.
func fixedPart(pattern string) string {
	for strings.Contains(pattern, "*") {
		pattern = filepath.Dir(pattern)
	}
	return pattern
}

// match adds the entries below the directory at that match the elements of a pattern.
func (f *needFinder) match(n *need, at string, elements []string, isShallow bool) {
	if len(elements) == 0 {
		f.take(n, at, isShallow)
		return
	}

	rest := elements[1:]
	if elements[0] == "**" {
		f.match(n, at, rest, isShallow)
		rest = elements
	}

	for _, name := range f.namesMatching(at, elements[0]) {
		child := join(at, name)
		file := f.loc.localPath(child)
		switch {
		case n.problem != noProblem:
			return
		case name == lastResults && elements[0] == name:
			f.checkLastResults(n, child)
		case f.isComplete(child), f.kindOf(child) == unselectable: // nothing below it is added either
		case len(rest) == 0, !isLink(file):
			f.match(n, child, rest, isShallow)
		case elements[0] != "**" && hasMatch(file, rest):
			f.matchBelowLink(n, child, rest, isShallow)
		}
	}
}

// matchBelowLink is [needFinder.match] for a link to a directory. That may be a directory such as ~/Documents, so its other
// files stay behind.
func (f *needFinder) matchBelowLink(n *need, at string, elements []string, isShallow bool) {
	target := Real(f.loc.localPath(at))
	if !f.bringsTarget(at, target) {
		f.take(n, at, isShallow)
		return
	}

	n.links = append(n.links, at)
	if in(f.loc.Root, target) {
		toTarget := strings.Split(slashed(f.loc.Root, target), "/")
		f.match(n, "", slices.Concat(toTarget, elements), isShallow)
		return
	}
	n.outside = append(n.outside, place{src: target, kind: passed})
	f.matchOutside(n, target, elements, isShallow)
}

// bringsTarget reports whether [scanner.follow] may send the target of a link.
func (f *needFinder) bringsTarget(at, target string) bool {
	if f.kindOf(at) != userEntry || !f.isUsersLink(at) {
		return false
	}
	if in(target, f.loc.Root) || f.local.isRestricted(target) {
		return false
	}
	if in(f.loc.Root, target) {
		return true
	}
	return f.local.mayFollow(target) && !isShared(target) && measure(target, new(amount))
}

// matchOutside is [needFinder.match] for a local path outside Root.
func (f *needFinder) matchOutside(n *need, file string, elements []string, isShallow bool) {
	if len(elements) == 0 {
		f.takeOutside(n, file, isShallow)
		return
	}

	rest := elements[1:]
	if elements[0] == "**" {
		f.matchOutside(n, file, rest, isShallow)
		rest = elements
	}

	for _, name := range f.local.listing(file) {
		child := filepath.Join(file, name)
		matches := name == elements[0] || wildcardMatches(elements[0], name)
		mayLoop := elements[0] == "**" && isLink(child)
		if matches && !mayLoop {
			f.matchOutside(n, child, rest, isShallow)
		}
	}
}

// takeOutside is [needFinder.take] for a local path outside Root.
func (f *needFinder) takeOutside(n *need, file string, isShallow bool) {
	switch {
	case f.taken[file], !exists(Real(file)), f.local.isUnusable(file): // there is nothing to add
	case f.rules.excluded(filepath.Base(file), !isRegular(file)): // .zorillaignore lists such a file by its name alone
	case f.local.secrets.find(file) != "":
		f.secrets = append(f.secrets, file)
	case isShallow && !isRegular(file):
		n.outside = append(n.outside, place{src: file, kind: passed})
	case f.hasCredentials(file):
		n.credentials = append(n.credentials, file)
	default:
		f.taken[file] = true
		n.outside = append(n.outside, place{src: file, kind: linked})
		if !measure(file, &n.size) {
			n.problem = isTooLarge
		}
	}
}

// isComplete reports whether an entry is sent with all of its content.
func (f *needFinder) isComplete(at string) bool { return !f.hasGap[at] && f.found.Sends(at) }

// namesMatching returns the names in a directory that an element of a pattern matches.
func (f *needFinder) namesMatching(at, element string) (names []string) {
	dir := f.loc.localPath(at)
	if f.local.hasEntry(dir, element) {
		return []string{element}
	}
	if !strings.ContainsAny(element, "*?[") {
		return nil
	}

	for _, name := range f.local.listing(dir) {
		isRecord := f.kindOf(at) == outputDir && path.Base(at) != RunsDir && !resultName.MatchString(name)
		if wildcardMatches(element, name) && !isRecord && name != RunsDir {
			names = append(names, name)
		}
	}
	return names
}

func isLink(file string) bool {
	_, err := os.Readlink(file)
	return err == nil
}

// hasMatch reports whether the elements of a pattern may match a file below dir.
func hasMatch(dir string, elements []string) bool {
	matches, _ := fs.Glob(os.DirFS(dir), path.Join(elements...)) // a malformed pattern matches nothing
	return len(matches) > 0 || slices.Contains(elements, "**")
}

// checkLastResults records that the program reads the link at, unless the user has decided about it.
func (f *needFinder) checkLastResults(n *need, at string) {
	if !f.files.inputs[at] && !f.taken[at] && !f.rules.excluded(at, true) {
		f.taken[at] = true
		n.path = f.loc.localPath(at)
		n.problem = isLastResults
	}
}

// kindOf classifies an entry whose directory is not unselectable.
func (f *needFinder) kindOf(at string) entryKind {
	kind, ok := f.entries[at]
	if !ok {
		kind = f.classify(at)
		f.entries[at] = kind
	}
	return kind
}

func (f *needFinder) classify(at string) entryKind {
	file := f.loc.localPath(at)
	name := path.Base(at)
	info, err := os.Lstat(file)

	isSentSeparately := f.files.inputs[at] || f.files.perTask[at] != "" || slices.Contains(f.options.Read.Replaced, file)
	isOwn := file == f.options.Out || f.results.IsResult(file) || slices.Contains(f.ownDirs, file)
	isOfZorilla := name == sitesFile || name == lastResults || isTemporaryResult(at)
	isOfTools := isVCS(name) || name == "__pycache__" || name == "node_modules" || byproducts.MatchString(name)
	isSpecial := isSentSeparately || isOwn || isOfZorilla
	if err != nil || isSpecial || isOfTools {
		return unselectable
	}
	if f.rules.excluded(at, info.IsDir()) || !f.local.untrusted.Allows(file) {
		return unselectable
	}

	isInOutput := f.kindOf(parent(at)) != userEntry && path.Base(parent(at)) != RunsDir
	contains := func(name string) bool { return f.local.hasEntry(file, name) }
	switch {
	case info.IsDir() && envdir.Is(at, contains):
		return unselectable
	case isInOutput:
		return resultEntry
	case !info.IsDir():
		return userEntry
	case name == RunsDir:
		return outputDir
	}

	if contains(gitRules) {
		if list, _ := os.ReadDir(file); isOutput(file, list) { // the scan reports a directory that cannot be listed
			f.hasModes = hasModes(filepath.Join(file, gitRules))
			return outputDir
		}
	}
	if contains(ownRules) {
		f.rules.enter(file, at)
	}
	return userEntry
}

// take adds an entry that the program reads, with its content unless isShallow is set.
func (f *needFinder) take(n *need, at string, isShallow bool) {
	file := f.loc.localPath(at)
	info, err := os.Lstat(file)
	if err != nil || f.taken[at] || n.problem != noProblem {
		return
	}
	if !info.IsDir() {
		f.takeFile(n, at, info)
		return
	}

	// The program would take an empty directory for one without data, and would not miss one among the matches of a pattern.
	if n.isGuess && isShallow {
		if !f.found.Sends(at) {
			n.problem = needsEvidence
		}
		return
	}

	isEmptyThere := f.found.excluded[at] == staging.Empty && isShallow
	isThere := f.found.Sends(at) || isEmptyThere || f.files.requiredDirs[at]
	if !isThere && f.local.secrets.find(file) == "" {
		n.dirs = append(n.dirs, at)
	}
	if isShallow {
		return
	}

	f.taken[at] = true
	n.taken = append(n.taken, at)
	names := f.local.listing(file)
	if f.kindOf(at) == outputDir {
		names = f.namesMatching(at, "*")
	}
	for _, name := range names {
		if child := join(at, name); !f.isComplete(child) && f.kindOf(child) != unselectable {
			f.take(n, child, false)
		}
	}
}

// takeFile is [needFinder.take] for an entry that is no directory.
func (f *needFinder) takeFile(n *need, at string, info fs.FileInfo) {
	f.taken[at] = true
	n.taken = append(n.taken, at)
	file := f.loc.localPath(at)
	if f.found.Sends(at) || f.companions[at] || !isPlain(file, info) {
		return
	}

	isResult := f.kindOf(at) == resultEntry
	isOfEarlierRun := isResult || f.placedFiles().has(at, false)
	isSymlink := info.Mode()&fs.ModeSymlink != 0
	switch {
	case n.isUnclear && IsSecret(file): // the pattern matches it by chance
		return
	case n.isGuess && (isOfEarlierRun || isSymlink):
		n.problem = needsEvidence
		return
	case f.local.secrets.find(file) != "":
		f.secrets = append(f.secrets, file)
		return
	case !isResult && f.hasCredentials(file):
		n.credentials = append(n.credentials, file)
		return
	case isResult && isSymlink:
		f.takeResultLink(n, at)
	case isSymlink && !f.isUsersLink(at):
		return
	case isResult && isCode(info, f.hasModes), f.placedFiles().files[at].Sandboxed:
		n.problem = hasResultCode
	}

	n.files = append(n.files, at)
	n.size.add(info.Size())
	if n.size.exceedsLimits() {
		n.problem = isTooLarge
	}
}

// hasCredentials reports whether a file, or one in a directory, assigns a password or a token, and would leave this machine
// without the user's choice. Being ignored is often all that marks such a file as private.
func (f *needFinder) hasCredentials(file string) bool {
	secrets := f.local.secrets
	mayLeave := !secrets.Local && !f.options.Read.AddsNothing
	if !mayLeave || secrets.IsChosen(file) {
		return false
	}
	if isRegular(file) {
		return secret.AssignsCredential(file)
	}
	if !measure(file, new(amount)) { // it is too large to be sent
		return false
	}

	found := false
	_ = filepath.WalkDir(Real(file), func(entry string, _ fs.DirEntry, _ error) error { // an unreadable entry is not sent
		isLeftOut := secrets.find(entry) != ""
		found = !isLeftOut && !secrets.IsChosen(entry) && secret.AssignsCredential(entry)
		if found {
			return fs.SkipAll
		}
		return nil
	})
	return found
}

// isUsersLink reports whether a link may cause its target to be sent. A site could have chosen that of a placed one.
func (f *needFinder) isUsersLink(at string) bool {
	target := Real(f.loc.localPath(at))
	isExcluded := in(f.loc.Root, target) && f.rules.excluded(slashed(f.loc.Root, target), !isRegular(target))
	return !f.placedFiles().has(at, false) && !isExcluded
}

// takeResultLink prepares a link in an output directory. Its target is sent only if that is next to it or further down.
func (f *needFinder) takeResultLink(n *need, at string) {
	f.files.resultLinks[at] = true
	target, _ := os.Readlink(f.loc.localPath(at)) // an empty target is not local
	if !filepath.IsLocal(target) {
		return
	}

	to := parent(at)
	for name := range strings.SplitSeq(filepath.ToSlash(filepath.Clean(target)), "/") {
		if isLink(f.loc.localPath(to)) || f.kindOf(join(to, name)) != resultEntry {
			return
		}
		to = join(to, name)
	}
	f.take(n, to, false)
}
