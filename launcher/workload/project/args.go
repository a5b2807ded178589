package project

import (
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/zorilla-grid/zorilla/gat/x/lazyregexp"
	"github.com/zorilla-grid/zorilla/launcher/format"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// Args translates the arguments of a command for the workers. It recognizes paths, adds their files to the
// [Selection], and replaces each path that would not lead to the same file on a worker.
type Args struct {
	// MayMount is set while the caller can still make workers see their copy at Root; see [Project.PartsNeedMount].
	MayMount bool

	loc   *Location
	files *Selection
	local *inspector

	image   *Image   // see [Options]
	targets []string // see [Options.BindTargets]
	remote  bool     // see [Options]
	written []string // see [Options]
	sites   []string // see [Options]

	sameLogin  bool            // see [Options]
	namesHosts bool            // see [Options]
	required   map[string]bool // see [Args.requirePart]
	mounted    map[string]bool // the required parts that lead to the worker's copy only with the mount

	searchEntries map[string]bool // see [Args.AddSearchPath]
	blind         bool            // set during [Args.AddTemplate]

	sitePaths   []string // paths that may exist only at a site
	leftToImage []string // see [Args.LeftToImage]
}

func newArgs(loc *Location, files *Selection, local *inspector, o Options) *Args {
	return &Args{
		loc:     loc,
		files:   files,
		local:   local,
		image:   o.Image,
		targets: o.BindTargets,
		remote:  o.Remote,
		written: o.Written,
		sites:   o.Sites,

		sameLogin:  o.SameLogin,
		namesHosts: o.NamesHosts,
		required:   o.Read.Parts,
		mounted:    make(map[string]bool),

		searchEntries: make(map[string]bool),
	}
}

// Add sends the files that an argument of the command names, and returns the argument to pass to the worker. A path may
// be the whole argument, a part between "=", "," and ":", or follow "@" or a short option as in "-I../include". In the
// rest of the argument, Add replaces paths as [Args.Rewrite] does. The argument counts as text that was read
// from a file, so Add sends no secret, and nothing that leaves the [Boundary].
//
// Never pass text that came from a site.
func (a *Args) Add(word string) string {
	if isNumeric(word) && !a.existsLocally(word) { // as are most of the distinct words in a list of commands
		return word
	}
	if strings.ContainsAny(word, `'"`) { // the argument may be a program, as for python3 -c
		a.AddResults(word)
	}
	return a.translate(word, lookupAll)
}

// isNumeric reports whether a word consists of digits, with points between them. A file system has no second spelling of
// such a name, so the listing of a directory shows whether it exists.
func isNumeric(word string) bool {
	return strings.Trim(word, "0123456789.") == "" && strings.Trim(word, ".") == word
}

// AddTyped is like [Args.Add] for an argument that the user has typed. Its paths may name [Secrets], and
// extend the [Boundary].
func (a *Args) AddTyped(word string) string {
	a.files.typed = true
	defer func() { a.files.typed = false }()
	return a.Add(word)
}

// AddExpanded is [Args.AddTyped] or [Args.Add] for an argument of a task. Typed reports whether the user has typed all
// values in it.
func (a *Args) AddExpanded(word string, typed bool) string {
	if typed {
		return a.AddTyped(word)
	}
	return a.Add(word)
}

// Placeholder stands for a task's value in the argument of [Args.AddTemplate]. It is not a Unicode character.
const Placeholder = "\U0010FFFF"

// AddTemplate is like [Args.AddTyped] for an argument that contains [Placeholder]. A path with a placeholder is normally
// left unchanged, because the caller adds it for each task. Set fromSite if a value comes from a site, so that the caller
// must not do that. The directory before the placeholder is then replaced, but none of its files is sent.
func (a *Args) AddTemplate(word string, fromSite bool) string {
	a.blind = fromSite
	defer func() { a.blind = false }()
	return a.AddTyped(word)
}

// template is [Args.path] for text that contains [Placeholder].
func (a *Args) template(text string) (to string, ok bool) {
	prefix, _, _ := strings.Cut(text, Placeholder)
	dir := prefix[:strings.LastIndexByte(filepath.ToSlash(prefix), '/')+1]
	typed, portable := a.absolute(dir)
	if dir == "" || typed == "" || !exists(typed) || a.inImage(dir) || !a.files.typed {
		return "", false
	}
	suffix := strings.TrimRight(text[strings.LastIndex(text, Placeholder)+len(Placeholder):], "/")
	a.local.untrusted.TypePattern(typed, prefix[len(dir):], filepath.FromSlash(suffix))
	a.local.secrets.TypeDir(typed)

	child, direct := a.files.route(filepath.Join(typed, Placeholder))
	file := filepath.Dir(child)
	inside := in(a.loc.Root, file)
	if !a.blind || (!inside && (isSystem(Real(file)) || file == filepath.Dir(file))) {
		return text, true
	}

	at := a.files.at(file)
	if inside {
		a.files.nameEmptyDir(at)
	} else {
		a.files.place(file, receiving)
	}
	if direct && portable {
		return text, true
	}

	rest := text[len(dir):]
	if inside {
		return a.mark(join(at, rest)), true
	}
	pattern := path.Join(".", strings.ReplaceAll(rest, Placeholder, "*"))
	return strings.TrimSuffix(a.newOrHostPath(dir+pattern, join(at, pattern)), pattern) + rest, true
}

// AddSearchPath records the entries of a class, module or library path. Wherever an argument has such an entry, it may
// send a directory, and DIR/* sends the jars in DIR.
func (a *Args) AddSearchPath(value string) {
	for value != "" {
		n := lengthBefore(value, "="+colons) // --patch-module has a name before its path
		a.searchEntries[value[:n]] = true
		value = value[min(n+1, len(value)):]
	}
}

// Rewrite replaces the paths in text that are at or below a path which an earlier argument named. One file then has the
// same path in the whole command. Rewrite sends no further file.
func (a *Args) Rewrite(text string) string {
	if !strings.Contains(text, "/") {
		return text
	}
	return a.translate(text, lookupNone)
}

// embeddedPath matches a path in a text that is absolute or starts with "..", and captures it. A path after a colon is
// on another machine.
var embeddedPath = lazyregexp.New(`(?:^|[^\pL\pN_./~:*?})-])((?:~|\.\.)?/[\pL\pN_./+@%-]+)`)

// replaceKnown is [Args.Rewrite] for one part of an argument.
func (a *Args) replaceKnown(text string) string {
	if !strings.Contains(text, "/") || strings.Contains(text, wire.DirMark) {
		return text
	}

	for _, m := range slices.Backward(embeddedPath.FindAllStringSubmatchIndex(text, -1)) {
		start := m[2]
		known := a.knownPrefix(text[start:m[3]])
		file, portable := a.absolute(known)
		if known == "" || portable {
			continue
		}

		to := a.mark(a.files.at(file))
		if !in(a.loc.Root, file) && !exists(file) {
			to = a.newOrHostPath(known, a.files.at(file))
		}
		whole, _ := a.absolute(text[start:m[3]])
		delete(a.required, whole) // a later argument has named it
		text = text[:start] + to + text[start+len(known):]
	}
	return text
}

// knownPrefix returns the shortest prefix of a path that the command names, or "" if there is none.
func (a *Args) knownPrefix(word string) (known string) {
	for end := len(word); end > 1; end = strings.LastIndexByte(word[:end], '/') {
		file, _ := a.absolute(word[:end])
		isNamed := in(a.loc.Root, file) && a.files.named[a.files.at(file)]
		if isNamed || a.files.placeOf[file]&(1<<named|1<<listed|1<<created) != 0 {
			known = word[:end]
		}
	}
	return known
}

// Existing is like [Args.AddExpanded], but it only recognizes the paths of existing files. For an argument
// without a directory it makes no system call, so it can be called for each of many tasks.
func (a *Args) Existing(word string, typed bool) string {
	// Most arguments of a sweep's tasks are plain values, and there may be millions of them.
	if !strings.ContainsAny(word, separators+"/.") && !a.existsLocally(word) {
		return word
	}

	a.files.typed = typed
	defer func() { a.files.typed = false }()
	return a.translate(word, lookupExisting)
}

// existsLocally reports whether an argument is the path of an existing file.
func (a *Args) existsLocally(word string) bool {
	if !strings.Contains(filepath.ToSlash(word), "/") {
		return a.local.hasEntry(a.loc.start, word)
	}
	file, _ := a.absolute(word)
	return exists(file)
}

// absolute returns the absolute path that an argument refers to. Portable reports whether the argument
// also works unchanged on a worker: it is relative and never leaves Root. The path is empty if the argument can
// only refer to a file at a site.
func (a *Args) absolute(word string) (file string, portable bool) {
	if rest, ok := strings.CutPrefix(word, "~/"); ok && home() != "" {
		return filepath.Join(home(), rest), false
	}
	if format.IsSitePath(word) {
		return "", false
	}
	if filepath.IsAbs(word) {
		return filepath.Clean(word), false
	}
	return filepath.Join(a.loc.start, word), filepath.IsLocal(filepath.Join(a.loc.Dir, word))
}

// path implements [Args.Add] for a string that may be a path. Ok reports whether it is one. Kind is named or listed.
func (a *Args) path(word string, kind placeKind) (to string, ok bool) {
	if !mayBePath(word) || strings.Contains(word, "://") {
		return "", false
	}
	if format.IsSitePath(word) {
		if a.remote && a.image == nil && !a.isBound(word) {
			a.addSitePath(word)
		}
		return word, true
	}
	if a.inImage(word) {
		return word, true
	}

	typed, portable := a.absolute(word)
	_, err := os.Stat(typed)
	isHere := err == nil
	if !isHere {
		if to, ok := a.pattern(word, typed, portable); ok {
			return to, true
		}
		if kind == named && a.elsewhere(word) {
			return word, true
		}

		// A path to be created must have an existing directory. An argument without a slash is not a path.
		if !hasSlash(word) && filepath.VolumeName(word) == "" {
			return "", false
		}
		info, err := os.Stat(filepath.Dir(typed))
		if err != nil && filepath.VolumeName(word) != "" {
			return a.belowNewDir(typed)
		}
		if err != nil || !info.IsDir() || !hasSlash(word) {
			return "", false
		}
	}

	file, direct := a.files.route(typed)
	inside := in(a.loc.Root, file)
	if a.files.namedOnly && file == a.loc.Root { // a home directory is never sent, even if it is named
		return word, true
	}
	isNewInTop := !isHere && filepath.Dir(file) == "/"
	if !inside {
		real, _ := located(file) // cannot fail: file is absolute
		isSentProgram := isSystem(real) && a.files.isInput(file) && IsExecutable(file)
		if (isShared(real) && !isSentProgram) || isNewInTop {
			return word, true
		}
	}

	at := a.files.at(file)
	selected := true
	switch {
	case isHere && kind == listed:
		selected = a.sendListed(file, direct && portable)
	case isHere:
		selected = a.files.send(file, named)
	case !inside:
		selected = a.files.place(file, created)
	case kind == listed:
		a.files.nameEmptyDir(parent(at))
	case parent(at) != a.loc.Dir && a.files.admit(file, created):
		a.files.name(parent(at))
	}
	if !selected {
		return word, true
	}
	if isHere && kind == named && a.files.typed {
		a.local.secrets.Type(typed) // a task may name the file through the same links
	}

	companions := a.local.companions(file)
	if kind == listed {
		companions = slices.DeleteFunc(companions, a.local.isUnusable)
	}
	for _, other := range companions {
		if isHere { // whoever may name a file may have its indexes
			a.local.untrusted.Type(other)
		}
		a.files.send(other, kind)
	}

	if direct && portable {
		return word, true
	}
	slash := word[len(strings.TrimSuffix(word, "/")):] // keep a trailing slash: programs append names to it
	if !isHere && !inside && len(companions) == 0 {
		return a.newOrHostPath(word, at) + slash, true
	}
	return a.mark(at) + slash, true
}

// sendListed sends a file that a part of an argument names, unless it is unusable. It reports whether the file is
// sent. Portable reports whether the argument needs no change for that.
func (a *Args) sendListed(file string, portable bool) bool {
	isUnusable := a.local.isUnusable(file) || a.local.linksToUnusable(file)
	if isUnusable && !isJar(file) && !a.files.isInput(file) && !a.files.common[a.files.at(file)] {
		a.files.leaveOut(file, portable)
		return false
	}
	return a.files.send(file, listed)
}

// belowNewDir is [Args.path] for an absolute path of Windows whose directory does not exist yet. Linux would take the
// drive for a directory, so the path is replaced all the same.
func (a *Args) belowNewDir(file string) (to string, ok bool) {
	dir := filepath.Dir(file)
	if dir == file {
		return "", false
	}
	to, ok = a.path(dir, named)
	return to + "/" + filepath.Base(file), ok
}

// AddPerTask registers a sweep value that may name a file. The file is sent only to the tasks that have this
// value, and not with its directory, unless [Contents.Shared] reports true. AddPerTask returns the argument to
// pass to such a task, and the file's path in the worker's directory. The path is empty if the value names
// no local file. The caller must have checked the value with [Secrets.Check].
func (a *Args) AddPerTask(value string) (word, at string) {
	if !mayBePath(value) {
		return value, ""
	}
	typed, portable := a.absolute(value)
	if _, err := os.Stat(typed); err != nil {
		return value, ""
	}
	if a.isBound(value) && !inProject(a.loc.Root, typed) {
		return value, ""
	}

	file, direct := a.files.route(typed)
	if file == a.loc.Root {
		return value, "" // the project directory is sent to all tasks
	}

	at = a.files.at(file)
	a.files.perTask[at] = file
	a.files.sendJavaFiles(file)
	if direct && portable {
		return value, at
	}
	return a.mark(at), at
}

// isBound reports whether an argument is a path at or below the target of a bind.
func (a *Args) isBound(word string) bool {
	return slices.ContainsFunc(a.targets, func(target string) bool { return word == target || strings.HasPrefix(word, target+"/") })
}

// mark returns a path in the worker's directory in the form used in arguments, starting with
// [wire.DirMark]. It has the separators of this machine if all workers run here.
func (a *Args) mark(at string) string {
	if !a.remote {
		return wire.DirMark + filepath.FromSlash("/"+at)
	}
	return wire.DirMark + "/" + at
}

// mayBePath reports whether a word has the length and the characters of a path that can be sent.
func mayBePath(word string) bool {
	return word != "" && len(word) <= wire.MaxPath && !strings.ContainsAny(word, "\x00\n")
}
